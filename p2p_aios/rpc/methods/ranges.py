"""`state.range`: the whole state after one block, in ranges that are proven to be complete.

Programs use this to copy the state, or to add it up. Each range shows where the next one begins. So
the node remembers nothing between two calls, and a program can stop and continue later, also with
another node.
"""

from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.types.proof import RANGE_RECORDS_MAX, StateRange
from p2p_aios.units import Hash, Height


@dataclass(frozen=True, slots=True)
class ReadRange:
    height: Height
    """Reads the state after this block. Use the same height for all ranges."""
    first: Hash | None = None
    """Lowest path (the hash of a key) that may be in the range. None: from the beginning."""
    limit: Annotated[int, Range(1, RANGE_RECORDS_MAX)] = RANGE_RECORDS_MAX
    """Largest number of records. If they are large, the range has fewer."""
    contributions: bool = False
    """Reads the contributions. They have a trie of their own."""


@method("state.range", ReadRange, StateRange)
async def read_range(service: Service, asked: ReadRange) -> StateRange:
    """Consecutive records of the state at a height, with the proof that none is missing."""
    return await service.backend.state_range(
        asked.height, asked.first, asked.limit, asked.contributions
    )


METHODS: Final = (read_range,)
