"""The first example of each page reads only tables and columns of `aios testnet samples`."""

import csv
import fnmatch
import re
import shlex
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import pytest

from testnet.data.samples import write_samples
from tests.sources import ROOT, shown

WITH_OTHER_FILES = {
    "docs/computing/json-jobs.md": "checks the files that it has just downloaded",
    "docs/reference/batch-api.md": "checks the files of the program above it",
    "docs/reference/jobs.md": "checks the outputs of the guide's jobs",
    "docs/reference/reports/papers.md": "measures real trials",
}
PAGES = [
    page
    for page in sorted(ROOT.glob("docs/**/*.md"))
    if page.parent.name != "commands" and shown(page) not in WITH_OTHER_FILES
]
"""Not the pages that repeat the help of commands."""
BLOCK = re.compile(r"^```\w*\n(.*?)^```$", re.M | re.S)
DATA_FILE = re.compile(r"\S+\.(?:csv|jsonl|parquet|xlsx|npz|db|bin|pdf)")
OUTPUTS = {"-o", "--out", "--csv"}
WITH_COLUMNS = {
    *("--label", "--text", "--group", "--person", "--columns", "--leave-out", "--by"),
    *("--formula", "--adjust", "--start", "--time", "--event", "--derive"),
}
COLUMN = re.compile(r"'[^']*'|\b([a-z_]+)\b(?!\(| =)")
"""A name in a formula, unless it is quoted, a function, or gets a value."""


@pytest.fixture(scope="module")
def samples(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    """The columns of each file."""
    files = write_samples(tmp_path_factory.mktemp("samples"))
    return {file.name: next(csv.reader(file.read_text().splitlines())) for file in files}


def first_commands(text: str) -> list[str]:
    """Find the first block that does more with `aios` than to write the samples."""
    for block in BLOCK.findall(text):
        if lines := re.findall(r"^aios (?!testnet samples).*", block.replace("\\\n", " "), re.M):
            return lines
    return []


def lacking(lines: list[str], samples: dict[str, list[str]]) -> Iterator[str]:
    """Name the files and columns that these commands read, and that are not there."""
    written = set()
    for line in lines:
        pairs = list(pairwise(shlex.split(line, comments=True)))
        written |= {word for before, word in pairs if before in OUTPUTS}
        formulas = " ".join(word for before, word in pairs if before in WITH_COLUMNS)
        columns = set(COLUMN.findall(formulas)) - {"", "site", *re.findall(r"(\w+) =", formulas)}
        for pattern in (word for _, word in pairs if DATA_FILE.fullmatch(word)):
            files = fnmatch.filter(samples, pattern)
            if not files and pattern not in written:
                yield pattern
            yield from {column for file in files for column in columns - set(samples[file])}


@pytest.mark.parametrize("page", PAGES, ids=shown)
def test_the_first_example_fits_the_samples(page: Path, samples: dict[str, list[str]]) -> None:
    assert list(lacking(first_commands(page.read_text()), samples)) == []


@pytest.mark.parametrize(
    ("line", "missing"),
    [
        ("aios testnet train site-a.csv --label income --test mine.csv", "mine.csv"),
        ("aios job run train site-a.csv --label price", "price"),
        ('aios study regress clinic-*.csv --formula "ill ~ ns(age, df = 3) + C(stage)"', "stage"),
    ],
)
def test_the_check_sees_what_is_lacking(
    line: str, missing: str, samples: dict[str, list[str]]
) -> None:
    assert list(lacking(first_commands(f"```sh\n{line}\n```"), samples)) == [missing]
