"""Releases are named by their versions. One table has their commits, and each has one entry in the
changelog."""

import re

from p2p_aios import __version__
from tests.releases import last
from tests.sources import DOCUMENTS, PACKAGES, ROOT, python_files, shown

UPGRADES = ROOT / "docs/operators/upgrades.md"
COMMITS = dict(re.findall(r"^\| (\d\S+) \| ([0-9a-f]{7}) \|", UPGRADES.read_text(), re.M))
SECTIONS = ["What to do", "Added", "Changed", "Fixed", "Security"]


def test_the_table_has_each_frozen_release_and_begins_with_the_locked_one() -> None:
    frozen = {folder.name for folder in ROOT.glob("tests/releases/data/*/")}
    assert set(COMMITS.values()) == frozen
    assert next(iter(COMMITS.values())) == last.COMMIT


def test_only_the_table_names_their_commits() -> None:
    """Code that asks git for a release has the commit as a string by itself."""
    in_prose = re.compile(f'(?<!")(?:{"|".join(COMMITS.values())})')
    named = [
        (shown(path), commit)
        for path in (*DOCUMENTS, *python_files(*PACKAGES))
        for commit in in_prose.findall(path.read_text())
    ]
    assert named == [(shown(UPGRADES), commit) for commit in COMMITS.values()]


def test_the_changelog_has_one_entry_for_each_release_and_for_the_next() -> None:
    entries = (ROOT / "CHANGELOG.md").read_text().split("\n## ")[1:]
    assert [entry.split()[0] for entry in entries] == [*dict.fromkeys([__version__, *COMMITS])]
    for entry in entries:
        version, date = entry.splitlines()[0].split(" — ")
        assert re.fullmatch(r"\d{4}-\d\d-\d\d" if version in COMMITS else "unreleased", date)
        headings = re.findall(r"^### (.+)", entry, re.M)
        assert headings == [section for section in SECTIONS if section in headings]
