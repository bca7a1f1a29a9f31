"""An examiner's part in learning rounds: it reveals its test rows, one slice for each round."""

from collections.abc import Sequence
from functools import partial

import trio

from compute.contributor.agent import Agent
from compute.contributor.data.slices import OFFERED, SliceStore
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.learning_work import RevealSlice
from p2p_aios.types.rows import RevealRows


class Examiner:
    """Hands over a slice only after the chain has proved that it is due."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._store = SliceStore(agent.folder / OFFERED)

    async def reveal(self, asked: RevealSlice, _: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: as `Agent.admit`, `Orders.due_slice` and `SliceStore.find`,
        `orders_unchecked`."""
        self._agent.admit(asked.worker, asked.terms, None)
        if self._agent.orders is None:
            raise Invalid(
                "orders_unchecked",
                "without a check on the chain, test rows stay secret; start the agent without "
                "--trust-cluster",
            )
        due = await self._agent.orders.due_slice(asked)
        find = partial(self._store.find, due.root, due.number)
        blob, path = await trio.to_thread.run_sync(find)
        action = RevealRows(asked.task, asked.round, cid_of(blob), path)
        # `aios worker offer-rows` has noted under their root where the rows are from.
        self._agent.log.note_submitter(due.root, due.submitter)
        self._agent.log.record_action(action, blob, noted_as=due.root)
        return self._agent.sign(asked.terms, action, blob)
