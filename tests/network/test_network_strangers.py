"""Unknown peers wait for their share of the processor, and only a few of their streams can wait.

These tests use no sockets, because a real peer also opens streams of its own, such as pings.
"""

import trio
import trio.testing

from p2p_aios.network.admission import WAITING_MAX, StrangersShare

FLOODER, OTHER, FRIEND = b"flooder", b"other", b"friend"


async def start_flood(share: StrangersShare, nursery: trio.Nursery) -> None:
    """Open streams until one is refused. The clock does not move."""
    answers: list[bool] = []

    async def come() -> None:
        answers.append(await share.admits(FLOODER))

    while all(answers):
        nursery.start_soon(come)
        await trio.testing.wait_all_tasks_blocked()


async def test_a_flood_of_streams_does_not_delay_others_for_long(autojump_clock) -> None:
    share = StrangersShare(lambda peer: peer == FRIEND, bytes.decode)
    async with trio.open_nursery() as nursery:
        await start_flood(share, nursery)
        assert len(nursery.child_tasks) == WAITING_MAX
        assert await share.admits(FRIEND)
        assert autojump_clock.current_time() == 0
        assert await share.admits(OTHER)
        assert autojump_clock.current_time() < 0.1


async def test_cancelled_streams_free_their_places(mock_clock) -> None:
    share = StrangersShare(lambda _: False, bytes.decode)
    async with trio.open_nursery() as nursery:
        await start_flood(share, nursery)
        assert share.is_flooded_by(FLOODER)
        nursery.cancel_scope.cancel()
    assert not share._waiting
    assert mock_clock.current_time() == 0
