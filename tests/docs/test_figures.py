"""Pages of figures give the figure, its peer and its method. They are no diary of targets."""

import re
from pathlib import Path

import pytest

from tests.sources import ROOT, shown

REFERENCE = ROOT / "docs/reference"
PAGES = [
    *(REFERENCE / f"{name}.md" for name in ("benchmarks", "hub", "pretrained")),
    *sorted(REFERENCE.glob("reports/*.md")),
]
VERDICT = re.compile(r"\b(?:met|missed|targets?|aims?)\b", re.IGNORECASE)


@pytest.mark.parametrize("page", PAGES, ids=shown)
def test_no_figure_is_judged_by_a_target(page: Path) -> None:
    assert [line for line in page.read_text().splitlines() if VERDICT.search(line)] == []
