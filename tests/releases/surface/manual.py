"""What a release has shown to its users: the manual, its notebook, and the contract templates."""

import json
import re
from functools import cache

from tests.releases.surface.source import ROOT

PAGES = ("README.md", "docs/**/*.md", "p2p_aios/sdk/contracts/templates/*/*.py")
INTERNAL = ("concepts", "reports", "extending", "internals", "upgrades")


@cache
def text() -> str:
    pages = [page.read_text() for pattern in PAGES for page in sorted(ROOT.glob(pattern))]
    notebooks = (json.loads(file.read_text()) for file in sorted(ROOT.glob("docs/**/*.ipynb")))
    cells = ["".join(cell["source"]) for notebook in notebooks for cell in notebook["cells"]]
    return "\n".join(pages + cells)


@cache
def words() -> set[str]:
    """What may be the name of a member: it follows a dot, or begins a piece of code."""
    return set(re.findall(r"[.`](\w+)", text()))


def dotted_names() -> set[str]:
    """What the pages for users name by its whole path. The other pages explain internals."""
    names = set()
    for page in ROOT.glob("docs/*/**/*.md"):
        if page.stem not in INTERNAL and page.parent.name not in INTERNAL:
            names.update(re.findall(r"`((?:p2p_aios|compute)\.[\w.]+)[`(]", page.read_text()))
    return names


def code_words(*pages: str) -> set[str]:
    """The words between backticks on these pages, but not those of routes and commands."""
    texts = (file.read_text() for page in pages for file in ROOT.glob(f"docs/{page}"))
    pieces = re.findall(r"`([^`\n]+)`", "\n".join(texts))
    code = " ".join(piece for piece in pieces if not re.match("GET |POST |aios |/|--", piece))
    return set(re.findall(r"\w[\w/-]*", code))
