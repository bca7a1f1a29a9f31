"""The Python source of the tree, parsed once.

Tests that read it are in the group "sources": one worker runs them all, so it parses only once.
"""

import ast
import gc
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parent.parent
PACKAGES = ("p2p_aios", "compute", "testnet")
DOCUMENTS = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")])


def python_files(*folders: str) -> list[Path]:
    return sorted(file for folder in folders for file in (ROOT / folder).rglob("*.py"))


def shown(path: Path) -> str:
    return str(path.relative_to(ROOT))


@cache
def tree(path: Path) -> ast.Module:
    # The trees have nearly a million nodes. To collect garbage among them takes two thirds of the
    # time.
    gc.disable()
    try:
        return ast.parse(path.read_text(), shown(path))
    finally:
        gc.freeze()
        gc.enable()


@cache
def nodes_of(path: Path) -> tuple[ast.AST, ...]:
    return tuple(ast.walk(tree(path)))
