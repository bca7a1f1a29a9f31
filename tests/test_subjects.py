"""`.ci/subjects.toml` forgets no test, and names only what there is."""

import pytest

from tests.ci.subjects import (
    ROOT,
    SUBJECTS,
    TABLE,
    installs_of,
    is_among,
    list_test_files,
    subjects_of,
)
from tests.ci.tools import skips_for_tools


def test_every_file_of_tests_has_a_subject() -> None:
    assert len(list_test_files()) > 400
    forgotten = [file for file in list_test_files() if not subjects_of(file)]
    assert forgotten == [], "give these a subject in .ci/subjects.toml"


def test_only_the_gate_shares_a_file() -> None:
    assert [file for file in list_test_files() if len(subjects_of(file) - {"gate"}) > 1] == []


@pytest.mark.parametrize("name", SUBJECTS)
def test_a_subject_names_what_there_is(name: str) -> None:
    for entry in SUBJECTS[name].tests:
        assert any(is_among(file, [entry]) for file in list_test_files()), entry
    for entry in SUBJECTS[name].owns:
        assert any(ROOT.glob(entry)), entry


def test_all_that_is_installed_is_missed_if_it_lacks() -> None:
    """The compiler only serves to install the wheel, and the releases are always unpacked."""
    assert installs_of(SUBJECTS) ^ TABLE["missing"].keys() == {"compiler", "releases"}


@pytest.mark.parametrize(
    "reason",
    [
        "PyTorch is not installed",
        "Chromium is not installed",
        "database_missing: MariaDB is not installed: install the package mariadb-server",
        "AIOS_HELIA names no folder with Helia",
        "AIOS_WHEEL names no folder",
        "AIOS_PRETRAINED names no folder",
        "AIOS_SEAWEEDFS names no folder",
        "AIOS_JS_CLIENTS names no folder",
        "needs the extra `transformers`",
        "git has no commit a583132: set AIOS_RELEASES to a folder that holds it",
    ],
)
def test_a_skip_for_lack_of_a_tool_is_known_by_its_words(reason: str) -> None:
    skip = f"SKIPPED [1] tests/test_it.py:1: {reason}"
    assert list(skips_for_tools(f"…\n{skip}\n", ["gate"])) == [skip]
