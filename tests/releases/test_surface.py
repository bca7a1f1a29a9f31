"""Today's program offers all that each release offered, as `surface-COMMIT.txt` lists it."""

from pathlib import Path

import pytest

from tests.releases.old_program import find_release
from tests.releases.surface.describe import describe_surface
from tests.releases.surface.lock import REMEDIES, explain, find_breaches, format_lock, parse_lock

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("surface")]

LOCKS = {
    path.stem.removeprefix("surface-"): parse_lock(path.read_text())
    for path in sorted(Path(__file__).parent.glob("surface-*.txt"))
}
RETIRED: dict[str, str] = {}
"""Error codes that nothing raises any more, each with the reason: what it refused now works."""


@pytest.fixture(scope="module")
def today():
    return describe_surface(LOCKS.values())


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
def test_a_lock_is_what_the_code_of_its_release_describes(commit, tmp_path):
    described = find_release(commit, tmp_path).run("-m", "tests.releases.surface.describe")
    assert parse_lock(described) == LOCKS[commit], f"write it again: just lock-release {commit}"


def test_the_lock_of_the_next_release_is_complete_and_can_be_read(today):
    """The describer searches the source for some parts. It must not come to find none of them."""
    written = parse_lock(format_lock(today))
    assert format_lock(written) == format_lock(today)
    assert list(find_breaches(written, today)) == []
    assert {heading.split()[0] for heading in written.sections} == set(REMEDIES)
