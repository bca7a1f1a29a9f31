"""Links between the Markdown documents lead somewhere, and the index leads to every page."""

import re
from pathlib import Path

import pytest

from tests.sources import DOCUMENTS, ROOT, shown

LINK = re.compile(r"\]\((?!https?://)([^)#\s]*)#?([^)\s]*)\)")


def anchors(text: str) -> set[str]:
    """Anchors of the headings, as GitHub makes them."""
    headings = re.findall(r"^#+ (.+)$", re.sub(r"^```.*?^```$", "", text, flags=re.M | re.S), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def broken_links(path: Path, text: str) -> list[str]:
    broken = []
    for name, anchor in LINK.findall(text):
        target = path.parent / name if name else path
        if not target.exists() or (anchor and anchor not in anchors(target.read_text())):
            broken.append(f"{name}#{anchor}")
    return broken


@pytest.mark.parametrize("path", DOCUMENTS, ids=shown)
def test_links_lead_somewhere(path: Path) -> None:
    assert broken_links(path, path.read_text()) == []


def linked_from(page: Path) -> set[Path]:
    return {(page.parent / name).resolve() for name, _ in LINK.findall(page.read_text()) if name}


def test_every_page_is_in_an_index() -> None:
    """In docs/index.md, or, if it is in a folder NAME, in a page NAME.md which that lists."""
    index = (ROOT / "docs" / "index.md").resolve()
    listed = {index, *linked_from(index)}
    for page in [page for page in listed if page.with_suffix("").is_dir()]:
        listed |= {below for below in linked_from(page) if below.parent == page.with_suffix("")}
    assert [shown(page) for page in ROOT.glob("docs/**/*.md") if page.resolve() not in listed] == []


def test_the_check_sees_broken_links() -> None:
    text = "[a](LICENSE) [b](nowhere.md) [c](README.md#no-such-heading) [d](https://x.org)"
    found = broken_links(ROOT / "README.md", text)
    assert found == ["nowhere.md#", "README.md#no-such-heading"]
