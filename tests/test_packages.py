"""A reader finds a way through each package: it has a reading order, and no circle of imports."""

import ast
import re
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

from tests.sources import PACKAGES, ROOT, python_files, shown, tree

pytestmark = pytest.mark.xdist_group("sources")
LARGE_MODULES_MIN = 10
MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
    for path in python_files(*PACKAGES)
}
FACES = [path for path in MODULES.values() if path.name == "__init__.py"]


def imported_by(module: ast.Module) -> Iterator[str]:
    """Also the imports inside functions, and those only for type checkers."""
    for node in ast.walk(module):
        match node:
            case ast.Import(names=names):
                yield from (alias.name for alias in names)
            case ast.ImportFrom(module=str(origin), names=names):
                for alias in names:
                    inner = f"{origin}.{alias.name}"
                    yield inner if inner in MODULES else origin


def find_circle(modules: dict[str, ast.Module]) -> list[str]:
    try:
        TopologicalSorter({name: imported_by(body) for name, body in modules.items()}).prepare()
    except CycleError as circle:
        return circle.args[1][::-1]
    return []


def test_no_modules_import_each_other_in_a_circle() -> None:
    circle = find_circle({name: tree(path) for name, path in MODULES.items()})
    assert not circle, " imports ".join(circle)


def test_the_check_of_circles_sees() -> None:
    sources = {
        "p2p_aios.units": "def later():\n    from p2p_aios import params",
        "p2p_aios.params": "if TYPE_CHECKING:\n    from p2p_aios.units import Height",
    }
    assert set(find_circle({name: ast.parse(text) for name, text in sources.items()})) == {*sources}


def members(face: Path) -> set[str]:
    """The modules and packages directly in a package."""
    return {path.stem for path in face.parent.glob("*.py") if path != face} | {
        inner.parent.name for inner in face.parent.glob("*/__init__.py")
    }


def named(face: Path) -> set[str]:
    """What its docstring shows as code, and could be the name of a module."""
    return set(re.findall(r"`([a-z][a-z0-9_]*|__main__)`", ast.get_docstring(tree(face)) or ""))


def defined(face: Path) -> set[str]:
    """The functions and variables of its modules."""
    names = set()
    for path in face.parent.glob("*.py"):
        for node in tree(path).body:
            match node:
                case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                    names.add(name)
                case ast.Assign(targets=[ast.Name(id=name)]):
                    names.add(name)
    return names


def test_a_reading_order_names_what_there_is() -> None:
    """A module of another package is named with that package: `tables.dataset`."""
    unknown = {
        shown(face): sorted(names)
        for face in FACES
        if (names := named(face) - members(face) - defined(face) - {"aios", *PACKAGES})
    }
    assert not unknown


def test_a_large_package_has_a_reading_order() -> None:
    """It names at least half of the modules."""
    large = [face for face in FACES if len(list(face.parent.glob("*.py"))) > LARGE_MODULES_MIN]
    assert len(large) > 20
    lacking = {
        shown(face): sorted(members(face) - named(face))
        for face in large
        if 2 * len(members(face) & named(face)) < len(members(face))
    }
    assert not lacking
