"""The source of the program that this interpreter imports. It may be that of a release."""

import ast
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path

import p2p_aios

ROOT = Path(p2p_aios.__file__).parent.parent
PACKAGES = ("p2p_aios", "compute", "testnet")


@cache
def modules() -> dict[str, Path]:
    """Files by the names of their modules."""
    paths = sorted(path for package in PACKAGES for path in (ROOT / package).rglob("*.py"))
    names = (".".join(path.relative_to(ROOT).with_suffix("").parts) for path in paths)
    return {name.removesuffix(".__init__"): path for name, path in zip(names, paths, strict=True)}


def forget_trees() -> None:
    """Free the syntax trees, which would slow down each later garbage collection."""
    for cached in (_parse, _walk, definitions):
        cached.cache_clear()


def nodes(kind: type, within: str = "") -> list:
    """All nodes of one kind, in the modules whose names contain `within`."""
    names = (name for name in modules() if within in name)
    return [node for name in names for node in _walk(name)[kind]]


def calls(*endings: str, within: str = "") -> Iterator[ast.Call]:
    """Calls with arguments, of the functions whose dotted names have one of these endings."""
    for call in nodes(ast.Call, within):
        if call.args and _dotted(call.func).endswith(endings):
            yield call


def first_texts(*endings: str, within: str = "") -> list[str]:
    """The first arguments of these calls, where they are written out."""
    firsts = (call.args[0] for call in calls(*endings, within=within))
    return sorted({first.value for first in firsts if isinstance(first, ast.Constant)})


def constants(kind: type, within: str = "") -> list:
    return sorted({node.value for node in nodes(ast.Constant, within) if type(node.value) is kind})


def defined_in(module: str) -> list[str]:
    """The public names that a module defines itself."""
    return [name for name in definitions(module) if not name.startswith("_")]


@cache
def definitions(module: str) -> dict[str, ast.stmt]:
    named = {}
    for node in _parse(module).body:
        match node:
            case (
                ast.ClassDef(name=name)
                | ast.FunctionDef(name=name)
                | ast.AsyncFunctionDef(name=name)
                | ast.Assign(targets=[ast.Name(id=name)])
                | ast.AnnAssign(target=ast.Name(id=name))
            ):
                named[name] = node
    return named


def find_type(name: str):
    """The class or type alias with this name, wherever it is now. None if there is none.

    No two of them have the same name: `tests/test_tidy.py` sees to that.
    """
    module = _homes().get(name)
    return module and getattr(import_module(module), name)


@cache
def _parse(module: str) -> ast.Module:
    return ast.parse(modules()[module].read_bytes())


@cache
def _walk(module: str) -> dict[type, list[ast.AST]]:
    """In the order of `ast.walk`, whose generators take longer."""
    by_kind, waiting = defaultdict(list), [_parse(module)]
    for node in waiting:
        by_kind[kind := type(node)].append(node)
        if kind is ast.Name or kind is ast.Constant:
            continue
        for name in getattr(kind, "_fields", ()):
            child = getattr(node, name)
            if type(child) is list:
                waiting.extend(child)
            elif isinstance(child, ast.AST):
                waiting.append(child)
    return by_kind


@cache
def _homes() -> dict[str, str]:
    return {name: module for module in modules() for name in defined_in(module)}


def _dotted(node: ast.expr) -> str:
    if isinstance(node, ast.Attribute):
        return f"{_dotted(node.value)}.{node.attr}"
    return node.id if isinstance(node, ast.Name) else ""
