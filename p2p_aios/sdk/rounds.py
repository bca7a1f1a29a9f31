"""Calls to the round store of a node, as `client.round_store` (see `types.rounds`).

Each call needs the node's token, or the key of a party of the study. Besides the errors that it
names, it raises Invalid: `unauthorized`, `study_not_yours`, `study_without_rounds`; and
Unavailable: `unknown_study`, `slot_not_open` (both EARLY), `slot_dropped` (GONE).
"""

from collections.abc import Sequence

from p2p_aios.codec.cid import cid_of, format_cid, matches
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.transport import Transport
from p2p_aios.types.rounds import ASKED_ITEMS_MAX, ITEM_BYTES_MAX, ItemCids, RoundRoom, Slot
from p2p_aios.units import Cid, Hash


class RoundCalls:
    """The routes under `/rounds`."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def put(self, study: Hash, slot: Slot, data: Bytes, cid: Cid | None = None) -> None:
        """Store an item of up to 64 MiB. cid: `cid_of(data)`, if the caller has it already.

        Raises Invalid: `slot_not_yours`, `slot_full`, `body_too_large`, `blob_mismatch`;
        Unavailable(`round_store_full`).
        """
        if len(data) > ITEM_BYTES_MAX:
            raise Invalid("body_too_large", f"an item has at most {ITEM_BYTES_MAX} bytes")
        path = f"{_path_of(study, slot)}/{format_cid(cid or cid_of(data))}"
        await self._calls.nodes.ask(lambda node: node.upload(path, data))

    async def lacking(self, study: Hash, slot: Slot, cids: Sequence[Cid]) -> list[Cid]:
        """Ask which of these items the node itself lacks. A slot that is not open lacks all."""
        lacking: set[Cid] = set()
        for first in range(0, len(cids), ASKED_ITEMS_MAX):
            asked = [*map(format_cid, cids[first : first + ASKED_ITEMS_MAX])]
            answer = await self._ask_json(f"{_path_of(study, slot)}/lacking", asked)
            lacking.update(self._calls.read(ItemCids, answer))
        return [cid for cid in cids if cid in lacking]

    async def get(self, study: Hash, slot: Slot, cid: Cid, bytes_max: int) -> bytes:
        """Get an item, checked against its CID. The node asks its peers if it lacks it.

        Raises Unavailable(`item_absent`); Invalid: `answer_too_large`, `blob_mismatch`.
        """
        path = f"{_path_of(study, slot)}/{format_cid(cid)}?bytes_max={bytes_max}"
        data = await self._calls.nodes.ask(lambda node: node.read(path, bytes_max))
        if not matches(cid, data):
            raise Invalid("blob_mismatch", f"the node sent other bytes than {format_cid(cid)}")
        return data

    async def add(self, study: Hash, slot: Slot, cids: Sequence[Cid], size: int) -> bytes:
        """Get the sum of 2 to 64 masked chunks of `size` bytes. Only its length is checked.

        Raises Unavailable: `item_absent`, `answer_malformed`; Invalid(`chunk_malformed`).
        """
        path = f"{_path_of(study, slot)}/sum?size={size}&of={','.join(map(format_cid, cids))}"

        async def read(node: Transport) -> bytes:
            total = await node.read(path, size)
            if len(total) != size:
                why = f"the node sent a sum of {len(total)} bytes instead of {size}"
                raise Unavailable("answer_malformed", why, Trait.ELSEWHERE, Trait.UNDECIDED)
            return total

        return await self._calls.nodes.ask(read)

    async def room(self) -> RoundRoom:
        """Ask how much the node's round store can still take. Every reader of the node may."""
        room: RoundRoom = self._calls.read(RoundRoom, await self._ask_json("/rounds"))
        return room

    async def _ask_json(self, path: str, question: object = None) -> object:
        return await self._calls.nodes.ask(lambda node: node.ask_json(path, question))


def _path_of(study: Hash, slot: Slot) -> str:
    return f"/rounds/{study.hex()}/{slot}"
