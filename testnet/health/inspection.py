"""Read the chains of the nodes, and check what must always hold. A check returns its violations."""

from collections.abc import Mapping, Sequence
from itertools import pairwise

import trio

from p2p_aios.errors import AiosError, Trait, Unavailable
from p2p_aios.sdk import Client
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Hash, Height
from testnet.folder.layout import NodePlan

Differences = tuple[str, ...]
BlockHashes = Mapping[int, Hash]
"""Block hash at each finalized height."""


async def fetch_chain(client: Client, first: int = 1, last: int | None = None) -> dict[int, Hash]:
    """Hash of every finalized block from `first` to `last` (by default the tip)."""
    chain: dict[int, Hash] = {}
    height = first
    while last is None or height <= last:
        count = PAGE_MAX if last is None else min(PAGE_MAX, last - height + 1)
        page = await client.blocks(Height(height), count)
        chain |= {summary.header.height: summary.hash for summary in page}
        height += len(page)
        if len(page) < count:
            break
    return chain


async def compare_nodes(nodes: Sequence[NodePlan]) -> Differences:
    """Run `check_same_blocks` on all finalized blocks of these nodes.

    Skips nodes that do not answer. Raises Unavailable(`node_unreachable`) if none answers.
    """
    chains: dict[str, dict[int, Hash]] = {}
    for node in nodes:
        try:
            async with Client(node.url) as client:
                chains[node.name] = await fetch_chain(client)
        except Unavailable:
            continue
    if not chains:
        raise Unavailable("node_unreachable", "no node answers; is the testnet up?", Trait.AGAIN)
    return check_same_blocks(chains)


async def wait_height(client: Client, height: int, limit_s: float) -> int:
    """Wait until a node has at least `height`. Raises Unavailable(`testnet_slow`)."""
    reached = -1
    with trio.move_on_after(limit_s):
        while True:
            try:
                reached = (await client.status()).height
            except AiosError:
                reached = -1
            if reached >= height:
                return reached
            await trio.sleep(0.1)
    raise Unavailable(
        "testnet_slow", f"height is {reached} after {limit_s:.0f} s; expected {height}"
    )


def check_same_blocks(chains: Mapping[str, BlockHashes]) -> Differences:
    """Nodes must not have different blocks at the same height. Keys are names of nodes."""
    found: list[str] = []
    for height in sorted({height for chain in chains.values() for height in chain}):
        blocks = {name: chain[height] for name, chain in chains.items() if height in chain}
        if len(set(blocks.values())) > 1:
            told = ", ".join(f"{name} {block.hex()[:12]}" for name, block in blocks.items())
            found.append(f"different blocks at height {height}: {told}")
    return tuple(found)


def check_nothing_lost(before: BlockHashes, after: BlockHashes) -> Differences:
    """Blocks that a node finalized before a fault must be the same after it."""
    return tuple(
        f"height {height}: {block.hex()[:12]} before, "
        f"{after[height].hex()[:12] if height in after else 'nothing'} after"
        for height, block in sorted(before.items())
        if after.get(height) != block
    )


def check_intervals(timestamps_ms: Sequence[int], least_ms: int) -> Differences:
    """The timestamps of consecutive blocks must differ by at least `least_ms`."""
    return tuple(
        f"block {index} only {later - earlier} ms after its parent"
        for index, (earlier, later) in enumerate(pairwise(timestamps_ms))
        if later - earlier < least_ms
    )
