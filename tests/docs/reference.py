"""Writes the pages of docs/reference/ that follow from the code: `python -m tests.docs.reference`.

What stands above MARK in such a page is written by hand, and stays.
"""

from pathlib import Path

from tests.docs.command_pages import command_pages
from tests.docs.rpc_pages import rpc_pages
from tests.sources import ROOT

COMMAND = "python -m tests.docs.reference"
MARK = f"<!-- From here on, this page is made from the code: {COMMAND} -->\n"
REFERENCE = ROOT / "docs" / "reference"


def make_pages() -> dict[Path, str]:
    """The text that each page should have."""
    pages = {}
    for name, blocks in (command_pages() | rpc_pages()).items():
        page = REFERENCE / name
        head = page.read_text().partition(MARK)[0] if page.exists() else ""
        pages[page] = head + MARK + "\n" + "\n\n".join(filter(None, blocks)) + "\n"
    return pages


def marked_pages() -> dict[Path, str]:
    """The text that each has now."""
    return {page: text for page in REFERENCE.rglob("*.md") if MARK in (text := page.read_text())}


def write_pages() -> None:
    pages = make_pages()
    for page in marked_pages().keys() - pages.keys():
        page.unlink()
    for page, text in pages.items():
        page.parent.mkdir(exist_ok=True)
        page.write_text(text)


if __name__ == "__main__":
    write_pages()
