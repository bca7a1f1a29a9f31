"""Final blocks on their way from the disk to subscribers."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio
import trio.testing

from p2p_aios.rpc.chain.feed import FOLLOWERS_MAX, Feed
from p2p_aios.rpc.config import RpcLimits
from p2p_aios.rpc.hosting import Publisher
from p2p_aios.rpc.websocket import SUBSCRIPTIONS_MAX
from p2p_aios.units import Height
from tests.rpc.world import open_world

BLOCKS = 64


@asynccontextmanager
async def catching_up(feed: Feed) -> AsyncIterator[None]:
    """All blocks become final at once, as soon as somebody follows."""
    async with open_world() as disk, trio.open_nursery() as nursery:
        for _ in range(BLOCKS):
            await disk.finalize()
        publisher = Publisher(disk, feed, Height(0))
        nursery.start_soon(publisher.run)
        yield
        publisher.tell_final(Height(BLOCKS))
        # Long: a clock that jumps does not wait for the threads that read from disk.
        with trio.fail_after(10_000):
            while feed.count:
                await trio.sleep(0.01)
        nursery.cancel_scope.cancel()


async def test_a_node_that_catches_up_loses_no_subscriber() -> None:
    """Blocks come from disk faster than many followers can be told of them."""
    feed, seen = Feed(queue_blocks_max=16), list[list[int]]()

    async def follow() -> None:
        heights: list[int] = []
        seen.append(heights)
        with feed.follow() as follower:
            async for finalized in follower:
                for _ in range(5):
                    await trio.lowlevel.checkpoint()
                heights.append(json.loads(finalized.summary_text)["header"]["height"])
                if heights[-1] == BLOCKS:
                    break

    async with trio.open_nursery() as nursery, catching_up(feed):
        for _ in range(5):
            nursery.start_soon(follow)
        await trio.testing.wait_all_tasks_blocked()
    assert seen == [list(range(1, BLOCKS + 1))] * 5


def test_no_client_can_take_the_place_of_all_followers() -> None:
    assert RpcLimits().connections_max * SUBSCRIPTIONS_MAX <= FOLLOWERS_MAX


async def test_who_reads_nothing_is_dropped_all_the_same(
    autojump_clock: trio.testing.MockClock,
) -> None:
    assert autojump_clock.autojump_threshold == 0
    feed = Feed(queue_blocks_max=16)
    async with catching_up(feed):
        follower = feed.open_follower()
    assert follower.is_slow
