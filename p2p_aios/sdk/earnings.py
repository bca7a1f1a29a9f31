"""What workers have done and earned, as a node has counted it. Never proven."""

from p2p_aios.crypto.keys import format_address
from p2p_aios.sdk.client import Client
from p2p_aios.types.work_history import CountedBlocks, WorkTotals
from p2p_aios.units import Address


async def read_totals(client: Client, worker: Address | None = None) -> WorkTotals:
    """Of one worker, or of all. Raises Unavailable: `history_off`, `history_unready`."""
    address = None if worker is None else format_address(worker)
    totals: WorkTotals = await client.request("worker.totals", WorkTotals, address=address)
    return totals


def describe_gaps(blocks: CountedBlocks) -> list[str]:
    """A sentence for each end of the chain that the sums lack."""
    gaps = []
    if blocks.first > 1:
        gaps.append(
            f"The node's history begins with block {blocks.first}: the sums lack older work."
        )
    if blocks.last < blocks.latest:
        gaps.append(f"The node has so far counted up to block {blocks.last} of {blocks.latest}.")
    return gaps
