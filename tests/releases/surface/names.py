"""Describes what Python programs import: names, signatures, and the members of classes."""

import inspect
import re
from collections.abc import Iterable, Iterator
from dataclasses import is_dataclass
from enum import Enum
from functools import reduce
from importlib import import_module
from typing import TypeVar, get_args, get_type_hints

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.sdk import Client
from tests.releases.surface import source
from tests.releases.surface.lock import Entry, Section

OFFERED = ("p2p_aios.sdk", "p2p_aios.types", "p2p_aios.errors")
"""All names that these packages define are public."""
INNER = ("p2p_aios.sdk.storage.", "p2p_aios.sdk.datasets.")
"""Except in these modules. Their packages say in `__all__` what they offer."""
SPECIAL = ("__aenter__", "__aiter__", "__call__", "__enter__", "__iter__", "__len__")
_IMPORT = re.compile(r"^ *from ((?:p2p_aios|compute|testnet)\S*) import (\([^)]*\)|.*)", re.M)


def public_names(locked: Iterable[str]) -> set[str]:
    """As `module:name`. Among them are those of `locked` headings, which may be aliases by now."""
    earlier = (heading.split()[1] for heading in locked if heading.startswith("python "))
    return {*_offered(), *_documented(), *_needed_by_clients(), *earlier}


def describe_names(names: Iterable[str]) -> dict[str, Section]:
    """Those of the names that can be imported."""
    sections = {}
    for name in sorted(names):
        module, _, path = name.partition(":")
        try:
            value = reduce(getattr, path.split("."), import_module(module))
        except (ImportError, AttributeError):
            continue
        sections |= _describe(value, f"python {name}")
    return sections


def _describe(value, heading: str) -> dict[str, Section]:
    if inspect.isroutine(value):
        call = "-> awaitable" if inspect.iscoroutinefunction(value) else "-> result"
        return {heading: {"()": Entry(call), **_parameters(value)}}
    if not inspect.isclass(value):
        return {heading: {}}
    if issubclass(value, Enum):
        return {heading: {f".{name}": Entry() for name in value.__members__}}
    own = [base for base in value.__mro__ if base.__module__.startswith(source.PACKAGES)]
    is_made = is_dataclass(value) or any("__init__" in vars(base) for base in own)
    section = _parameters(value) if is_made and not getattr(value, "_is_protocol", False) else {}
    section |= {f"is a {base.__name__}": Entry() for base in own if base is not value}
    sections = {heading: section}
    for name in sorted({name for base in own for name in vars(base)}):
        if name.startswith("_") and name not in SPECIAL:
            continue
        member = getattr(value, name)
        if inspect.isfunction(member) or inspect.ismethod(member):
            sections |= _describe(member, f"{heading}.{name}")
        elif name not in section:
            section[f".{name}"] = Entry()
    return sections


def _parameters(function) -> Section:
    """The fields of a dataclass are the parameters of its constructor."""
    section = {}
    parameters = inspect.signature(function).parameters.values()
    for place, given in enumerate(given for given in parameters if given.name != "self"):
        if given.kind in (given.VAR_POSITIONAL, given.VAR_KEYWORD):
            section["*" if given.kind is given.VAR_POSITIONAL else "**"] = Entry()
            continue
        form = "keyword" if given.kind is given.KEYWORD_ONLY else f"position {place}"
        name = f"unnamed {place}" if given.name.startswith("_") else given.name
        section[name] = Entry(form, given.default is given.empty)
    return section


def _offered() -> Iterator[str]:
    for name in source.modules():
        if name.startswith(OFFERED) and not name.startswith(INNER):
            yield from _defined(name)


def _documented() -> Iterator[str]:
    for page in (source.ROOT / "README.md", *source.ROOT.glob("docs/**/*.md")):
        for module, names in _IMPORT.findall(page.read_text()):
            for name in re.findall(r"\w+", names):
                if (inner := f"{module}.{name}") in source.modules():
                    yield from _defined(inner)
                else:
                    yield f"{module}:{name}"


def _defined(name: str) -> Iterator[str]:
    module = import_module(name)
    for public in (*source.defined_in(name), *getattr(module, "__all__", ())):
        if not isinstance(getattr(module, public), TypeVar):
            yield f"{name}:{public}"


def _needed_by_clients() -> Iterator[str]:
    """The queries for `Client.read`, and the classes that the methods of `Client` take or give."""
    needed = [part for query in RULEBOOK.queries for part in (query.project, query.parameters)]
    hints = [
        hint
        for _, method in inspect.getmembers(Client, inspect.isfunction)
        for hint in get_type_hints(method).values()
    ]
    while hints:
        hint = hints.pop()
        hints += get_args(hint)
        if is_dataclass(hint) and not get_args(hint):
            needed.append(hint)
    return (f"{value.__module__}:{value.__name__}" for value in needed)
