"""`.ci/subjects.toml` forgets no test, and names only what there is."""

import re

from tests.sources import PACKAGES, ROOT, python_files, shown
from tests.subjects import (
    ALL,
    ALWAYS,
    PASSED,
    SUBJECTS,
    TABLE,
    importers_of,
    installs_of,
    is_among,
    is_test_file,
    selected_by,
)

FILES = [file for file in map(shown, python_files("tests")) if is_test_file(file)]


def subjects_of(file: str) -> set[str]:
    """Those that run all tests of the file."""
    return {name for name, subject in SUBJECTS.items() if is_among(file, subject.tests)}


def test_every_file_of_tests_belongs_to_the_gate_or_a_subject() -> None:
    assert len(FILES) > 400
    forgotten = [file for file in FILES if not subjects_of(file) - {"walkthroughs"}]
    assert forgotten == [], "give these a subject in .ci/subjects.toml"


def test_the_table_names_tests_that_there_are() -> None:
    for entry in {entry for subject in SUBJECTS.values() for entry in subject.tests}:
        place, _, name = entry.partition("::")
        assert any(is_among(file, [place]) for file in FILES), entry
        assert not name or f"def {name}(" in (ROOT / place).read_text(), entry


def test_the_table_names_sources_that_there_are() -> None:
    named = {name for subject in SUBJECTS.values() for name in subject.sources}
    assert named == TABLE["sources"].keys()
    for entry in {entry for entries in TABLE["sources"].values() for entry in entries}:
        assert any(ROOT.glob(entry.replace("/*", "/**/*"))), entry


def test_all_that_is_installed_is_missed_if_it_lacks() -> None:
    """The compiler only serves to install the wheel, and the releases are always unpacked."""
    assert installs_of(SUBJECTS.values()) ^ TABLE["missing"].keys() == {"compiler", "releases"}


def test_a_module_selects_the_tests_that_import_it() -> None:
    """That is the least. A test also runs what the module's users import, and what it starts."""
    missed = []
    for module in map(shown, python_files(*PACKAGES)):
        names = {*selected_by(module), *ALWAYS}
        if ALL not in names:
            files = importers_of(module)
            missed += [f"{module}: {file}" for file in files if not names & subjects_of(file)]
    assert missed == [], "name the module's source in a subject of the test"


def test_the_commit_that_has_passed_is_named_in_full() -> None:
    assert re.fullmatch(r"[0-9a-f]{40}\n", (ROOT / PASSED).read_text())
