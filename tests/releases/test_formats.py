"""All encodings, rules of chapters and keys of files that the last release had are unchanged."""

import gc

import pytest

from tests.releases.formats.describe import describe_formats
from tests.releases.formats.lock import REMEDIES, explain, find_breaches, format_lock, parse_lock
from tests.releases.formats.source import forget_trees
from tests.releases.last import LOCK

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("formats")]

LOCKED = parse_lock(LOCK.read_text())
IGNORED = {"settings of a node [rpc]": "default_schema"}
"""Keys that have no effect. The tests of their readers show that a file with them still loads."""
UNREAD = ("record CheckPart", "record HostReply")
"""The first was never stored. A site erases the second with its study of a superseded version."""
for heading, key in IGNORED.items():
    del LOCKED.sections[heading][key]
for heading in UNREAD:
    del LOCKED.sections[heading]


@pytest.fixture(scope="module")
def today():
    gc.disable()  # Syntax trees are no garbage, but make the collector run again and again.
    try:
        return describe_formats(LOCKED)
    finally:
        forget_trees()
        gc.enable()


def test_the_formats_have_only_grown(today):
    if breaches := list(find_breaches(LOCKED, today)):
        pytest.fail(f"This breaks what users have stored:\n\n{explain(breaches)}", pytrace=False)


def test_the_lock_of_the_next_release_is_complete_and_can_be_read(today):
    """The describer searches the source for some parts. It must not come to find none of them."""
    written = parse_lock(format_lock(today))
    assert format_lock(written) == format_lock(today)
    assert list(find_breaches(written, today)) == []
    assert {heading.split()[0] for heading in written.sections} == set(REMEDIES)
