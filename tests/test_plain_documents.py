"""The documents are short and use short sentences, so that people whose first language is not
English can read them. They use the field's terms, so that a search finds them."""

import re
from pathlib import Path

import pytest

from tests.sources import DOCUMENTS, ROOT, shown

SENTENCE_WORDS_MAX = 40
PAGE_LINES_MAX = 320
"""A page should have at most 300 lines. A few more are no reason to split it."""
LIST_LINES_MAX = 480
"""A page that is made from the code lists one whole group of commands or methods."""
TERMS = {
    "federated learning": "rounds",
    "secure aggregation": "secure-aggregation",
    "differential privacy": "privacy",
    "threat model": "privacy",
    "byzantine": "aggregation",
    "non-iid": "aggregation",
    "shapley": "rewards",
    "permissioned": "attacks",
    "cross-silo": "scale",
}
"""What people search for, and a page of docs/concepts that has it in a heading."""


def sentences(text: str) -> list[str]:
    """Sentences of the prose: without code blocks, headings and links' targets."""
    prose = re.sub(r"^```.*?^```$", "\n\n", text, flags=re.M | re.S)
    prose = re.sub(r"\]\([^)]*\)", "]", prose)
    # A list item, a table cell and a heading each end a sentence.
    parts = re.split(r"\n\s*\n|\n\s*(?:[-*#>]|\d+\.)\s|\||(?<=[.:;!?])\s", prose)
    return [" ".join(part.split()) for part in parts if part.strip()]


@pytest.mark.parametrize("path", DOCUMENTS, ids=shown)
def test_sentences_are_short(path: Path) -> None:
    long = [each for each in sentences(path.read_text()) if len(each.split()) > SENTENCE_WORDS_MAX]
    assert not long, "split these sentences"


@pytest.mark.parametrize("path", DOCUMENTS, ids=shown)
def test_pages_are_short(path: Path) -> None:
    text = path.read_text()
    if path.name == "CHANGELOG.md":  # It gains an entry with each release.
        text = max(text.split("\n## "), key=len)
    most = LIST_LINES_MAX if text.startswith("<!-- From here on") else PAGE_LINES_MAX
    assert len(text.splitlines()) <= most, "give each topic a page"


@pytest.mark.parametrize(("term", "page"), TERMS.items())
def test_a_term_of_the_field_is_on_the_front_pages_and_in_a_heading(term: str, page: str) -> None:
    for front in ("README.md", "docs/index.md"):
        assert term in " ".join(sentences((ROOT / front).read_text())).lower(), front
    assert re.search(f"^#+ .*{term}", (ROOT / f"docs/concepts/{page}.md").read_text(), re.M | re.I)


def test_the_readme_opens_with_the_field_and_the_alternatives() -> None:
    opening = " ".join((ROOT / "README.md").read_text().partition("\n## ")[0].split())
    assert not [name for name in ("federated learning", "Flower", "NVFlare") if name not in opening]


def test_the_check_sees_a_long_sentence() -> None:
    text = f"Short.\n\n- One item\n- {'word ' * 41}end.\n\n```\n{'code ' * 99}\n```\n"
    assert [len(each.split()) for each in sentences(text)] == [1, 3, 42]
