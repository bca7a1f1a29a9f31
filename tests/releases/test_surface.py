"""Today's program offers all that each release offered, as `surface-COMMIT.txt` lists it."""

import gc
import shutil
from pathlib import Path

import pytest

from tests.releases.old_program import Program, share_release
from tests.releases.surface.describe import describe_surface
from tests.releases.surface.lock import REMEDIES, explain, find_breaches, format_lock, parse_lock
from tests.releases.surface.source import forget_trees

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("surface")]

LOCKS = {
    path.stem.removeprefix("surface-"): parse_lock(path.read_text())
    for path in sorted(Path(__file__).parent.glob("surface-*.txt"))
}
RETIRED: dict[str, str] = {}
"""Error codes that nothing raises any more, each with the reason: what it refused now works."""
APPROVAL, STUDIES = "compute/contributor/approval", "compute/contributor/studies"
ALGORITHMS, PROTOCOLS = "compute/studies/algorithms", "compute/hub/protocols"
SDK = "compute/sdk"
LOSSES = (
    ("p2p_aios/study.py", '    "verify",\n', "", "python p2p_aios.study:verify"),
    ("p2p_aios/study.py", "  deadline:", "  until:", "python fields of the options of studies"),
    (f"{SDK}/studies.py", "def cancel_study", "def end", "python compute.sdk.studies:cancel_study"),
    (f"{SDK}/adapting.py", "may_replace", "force", "python compute.sdk.adapting:adapt_model"),
    (f"{PROTOCOLS}/native.py", '"/v1/receipts"', '"/v1/proofs"', "http routes of a hub"),
    (f"{PROTOCOLS}/a2a.py", '"SendMessage"', '"Send"', "http words of a hub"),
    (f"{ALGORITHMS}/__init__.py", '"score", 1', '"score", 2', "stored algorithms of studies"),
    (f"{ALGORITHMS}/regress.py", "site_intercepts", "own", "record RegressSettings"),
    (f"{ALGORITHMS}/survival.py", "adjust", "terms_of", "python options of the study survival"),
    ("compute/studies/protocol.py", 'b"result salt"', 'b"salt"', "rules with purposes of keys"),
    (f"{APPROVAL}/request.py", "    is_masked: bool\n", "", "record SiteRequest"),
    (f"{APPROVAL}/standing.py", "    tables: DataTexts = ()\n", "", "record StandingRule"),
    (f"{APPROVAL}/parties.py", "    partners: Parties = ()\n", "", "record KnownParties"),
    (f"{STUDIES}/part.py", "    snapshot: Hash\n", "", "record StudyStart"),
    (f"{STUDIES}/part.py", "    action: Action\n", "", "record KeptAnswer"),
    (f"{STUDIES}/used_rows.py", "    selection: Hash\n", "", "record RowUse"),
    ("p2p_aios/sdk/invitation.py", "    roles: MemberRoles\n", "", "record Invitation"),
    ("compute/sdk/batch_journal.py", "    work_ms: Natural\n", "", "record PartEntry"),
    ("compute/batch/record.py", "    input: OptionText\n", "", "record BatchRecord"),
    ("compute/batch/parts.py", "    is_cut: bool = False\n", "", "record RowResult"),
)
"""A file of a release, a text in it, what replaces that, and the section that must notice it."""


@pytest.fixture(scope="module")
def today():
    gc.disable()  # Syntax trees are no garbage, but make the collector run again and again.
    try:
        return describe_surface(LOCKS.values())
    finally:
        forget_trees()
        gc.enable()


@pytest.mark.parametrize("commit", LOCKS)
def test_the_surface_has_only_grown(commit, today):
    retired = {("errors by code", f"`{code}` is gone") for code in RETIRED}
    breaches = [
        breach for breach in find_breaches(LOCKS[commit], today) if breach[:2] not in retired
    ]
    if breaches:
        pytest.fail(f"This breaks users of release {commit}:\n\n{explain(breaches)}", pytrace=False)


def test_no_retired_code_is_in_use(today):
    assert not RETIRED.keys() & today.sections["errors by code"].keys()


@pytest.mark.parametrize("commit", LOCKS)
def test_a_lock_is_what_the_code_of_its_release_describes(commit, tmp_path_factory):
    described = share_release(commit, tmp_path_factory).run("-m", "tests.releases.surface.describe")
    assert parse_lock(described) == LOCKS[commit], f"write it again: just lock-release {commit}"


def test_the_loss_of_anything_that_studies_need_is_noticed(tmp_path, tmp_path_factory):
    shared = share_release("4e71361", tmp_path_factory).source
    unfinished = shutil.ignore_patterns("*.pyc.*")  # Another test may be compiling it.
    program = Program(shutil.copytree(shared, tmp_path / "changed", ignore=unfinished))
    for file, old, new, _ in LOSSES:
        text = (program.source / file).read_text()
        assert old in text, (file, old)
        (program.source / file).write_text(text.replace(old, new))
    described = parse_lock(program.run("-m", "tests.releases.surface.describe"))
    noticed = {breach.heading for breach in find_breaches(LOCKS["4e71361"], described)}
    assert {heading for *_, heading in LOSSES} - noticed == set()


def test_the_lock_of_the_next_release_is_complete_and_can_be_read(today):
    """The describer searches the source for some parts. It must not come to find none of them."""
    written = parse_lock(format_lock(today))
    assert format_lock(written) == format_lock(today)
    assert list(find_breaches(written, today)) == []
    assert {heading.split()[0] for heading in written.sections} == set(REMEDIES)
