"""Describes what Python programs import: names, signatures, and the members of classes.

A class that programs only get from a function is locked as `*:Name`: with its members, but without
its module and its constructor.
"""

import ast
import inspect
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cached_property, reduce
from importlib import import_module
from typing import TypeVar, get_args, get_type_hints

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.sdk import Client
from tests.releases.surface import manual, source
from tests.releases.surface.lock import Entry, Section, listing

OFFERED = ("p2p_aios.sdk", "p2p_aios.types", "p2p_aios.errors")
"""All names that these packages define are public."""
INNER = tuple(
    f"p2p_aios.sdk.{name}." for name in ("storage", "datasets", "contracts", "governance")
)
"""Except in these modules. Their packages say in `__all__` what they offer."""
SELECTIVE = ("compute.sdk", "p2p_aios.jobs", "p2p_aios.study", "testnet.train")
"""The modules of these offer only what is in their `__all__`."""
STUDY_STEPS = (
    "compute.sdk.studies:cancel_study",
    "compute.sdk.studies:fetch_study",
    "compute.sdk.studies:find_sites",
    "compute.sdk.studies:find_study",
    "compute.sdk.studies:follow_study",
    "compute.sdk.studies:order_study",
    "compute.sdk.studies:parse_sites",
    "compute.sdk.studies:submit_study",
    "compute.sdk.study_folder:save_study",
)
"""The manual of 0.13.0 offers "the single steps" of a study, whose modules have no `__all__`."""
HANDED = ("ContractChain",)
"""What programs get from a fixture of `aios contract test`."""
FIELDS = {
    "LocalPlan": "the plan of a training function",
    "TrainingRequest": "the options of train",
    "StudyWishes": "the options of studies",
    "JobWishes": "the options of jobs",
}
"""Classes of which programs know only the fields. The first cannot be imported without PyTorch."""
INTERNAL = {
    *("AllowedFamily", "Converter", "FeaturesDocument", "ModelProofs", "ProvenModel", "Query"),
    *("Range", "ReadableFile", "Since", "Size", "StudyReport", "Table", "Variants", "Vocabulary"),
    *("ChainModel.family", "ChainModel.proven", "ContractChain.run", "TrainedModel.family"),
    *("JointModel.check_predicts", "TrainedModel.check_predicts", "TrainingRequest.wishes"),
    "JobModel.check_predicts",
}
"""Classes and members that public ones lead to, but that only AIOS itself uses."""
SPECIAL = ("__aenter__", "__aiter__", "__call__", "__enter__", "__iter__", "__len__")
_CLASS = re.compile(r"(?<![\w.])(?:(?:p2p_aios|compute|testnet)[\w.]*\.)?([A-Z]\w+)")
_IMPORT = re.compile(r"^ *from ((?:p2p_aios|compute|testnet)\S*) import (\([^)]*\)|.*)", re.M)


def describe_python(locked: Mapping[str, set[str]]) -> dict[str, Section]:
    """Among the names are those of `locked` headings, which may be aliases by now."""
    shown = {*_documented(), *_selected(), *STUDY_STEPS, *(f"*:{name}" for name in HANDED)}
    names = {*_offered(), *_needed_by_clients(), *shown}
    names |= set(_reached(shown, {name.partition(":")[2] for name, _ in _imported(names)}))
    names |= {heading.split()[1] for heading in locked if re.match("python .*:", heading)}
    sections = describe_names(names)
    for name, kind in _imported(names):
        if inspect.isclass(kind) and not issubclass(kind, Enum):
            _choose_members(sections, f"python {name}", kind, locked)
    return sections | _describe_hooks()


def describe_names(names: Iterable[str]) -> dict[str, Section]:
    """Those of the names that can be imported. Each is `module:name`."""
    sections = {}
    for name, value in _imported(names):
        sections |= _describe(value, f"python {name}")
    return sections


def _imported(names: Iterable[str]) -> Iterator[tuple[str, object]]:
    for name in sorted(names):
        module, first, *path = re.split(r":|\.(?!.*:)", name)
        with suppress(ImportError, AttributeError):
            if module != "*":
                yield name, reduce(getattr, (first, *path), import_module(module))
            elif kind := source.find_type(first):
                yield name, reduce(getattr, path, kind)


def _choose_members(
    sections: dict[str, Section], heading: str, kind: type, locked: Mapping[str, set[str]]
) -> None:
    """Some members are public only if the manual or a lock names them: what is assigned to `self`,
    and the methods and properties of a class that `compute.sdk` takes from an internal module."""

    def is_named(name: str) -> bool:
        is_locked = f".{name}" in locked.get(heading, ()) or f"{heading}.{name}" in locked
        return is_locked or name in manual.words() or name in SPECIAL

    section = sections[heading]
    section |= listing(f".{name}" for name in _attributes(kind.__name__) if is_named(name))
    is_borrowed = "*:" not in heading and re.match(r"compute\.(?!sdk)", kind.__module__)
    for name in (*dir(kind), *_attributes(kind.__name__)):
        is_unnamed = is_borrowed and name not in _fields(kind) and not is_named(name)
        if is_unnamed or f"{kind.__name__}.{name}" in INTERNAL:
            section.pop(f".{name}", None)
            sections.pop(f"{heading}.{name}", None)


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
    if "*:" in heading:
        section = listing(f".{name}" for name in _fields(value))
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


def _selected() -> Iterator[str]:
    for module in source.modules():
        is_selective = module.startswith(SELECTIVE) or f"{module}." in INNER
        if is_selective and "__all__" in source.definitions(module):
            yield from (f"{module}:{name}" for name in import_module(module).__all__)


def _documented() -> Iterator[str]:
    for module, names in _IMPORT.findall(manual.text()):
        for name in re.findall(r"\w+", names):
            if (inner := f"{module}.{name}") not in source.modules():
                yield f"{module}:{name}"
            elif not inner.startswith(SELECTIVE):
                yield from _defined(inner)
    for dotted in manual.dotted_names():
        module, _, name = dotted.rpartition(".")
        if module in source.modules() and dotted not in source.modules():
            yield f"{module}:{name}"


def _reached(names: Iterable[str], public: set[str]) -> Iterator[str]:
    """The classes that these take or give, and so on through the members that the manual names."""
    values, seen = [value for _, value in _imported(names)], public | INTERNAL
    while values:
        for name in _CLASS.findall(" ".join(map(str, _annotations(values.pop())))):
            if name not in seen and source.find_class(name):
                seen.add(name)
                values.append(source.find_type(name))
                yield f"*:{name}"


def _annotations(value) -> Iterator[object]:
    value = value.func if isinstance(value, cached_property) else value
    if inspect.isroutine(value := getattr(value, "fget", value)):
        yield from inspect.get_annotations(value).values()
    elif inspect.isclass(value):
        yield from (kind for name, kind in _fields(value).items() if name in manual.words())
        for name, member in inspect.getmembers(value):
            if name in manual.words() and not name.startswith("_"):
                yield from _annotations(member)


def _fields(kind: type) -> dict[str, object]:
    own = fields(kind) if is_dataclass(kind) else ()
    return {field.name: field.type for field in own if not field.name.startswith("_")}


def _attributes(kind: str) -> list[str]:
    """The public names that a class assigns to `self`."""
    names = set()
    for node in ast.walk(tree) if (tree := source.find_class(kind)) else ():
        match node:
            case ast.Attribute(ast.Name("self"), name, ast.Store()) if not name.startswith("_"):
                names.add(name)
    return sorted(names)


def _describe_hooks() -> dict[str, Section]:
    """What AIOS gives to the code of its users, and what it takes as `**options`."""
    fixtures = [
        function.name
        for function in source.nodes(ast.FunctionDef, within="p2p_aios")
        if any(ast.unparse(mark).startswith("pytest.fixture") for mark in function.decorator_list)
    ]
    sections = {"python fixtures of contract tests": listing(sorted(fixtures))}
    for name, what in FIELDS.items():
        if tree := source.find_class(name):
            bases = filter(None, (source.find_class(ast.unparse(base)) for base in tree.bases))
            body = (node for kind in (*bases, tree) for node in kind.body)
            own = (node.target.id for node in body if isinstance(node, ast.AnnAssign))
            sections[f"python fields of {what}"] = listing(
                field for field in own if f"{name}.{field}" not in INTERNAL
            )
    return sections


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
