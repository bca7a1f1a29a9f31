"""Does this node's duties.

Each duty runs in a task of its own. Most duties fetch blobs, have the work done through the compute
gateway, keep the output and submit a transaction. Then the dispatcher waits until the state shows
it. If a duty fails, it is tried again after a pause, as long as the state still asks for it; it
stops no other duty. Contributors and their cluster may answer anything: that fails the duty, never
the node.
"""

import logging
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

import trio

from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.work.duties import DutyBook
from p2p_aios.node.work.duty_queue import DutyQueue
from p2p_aios.node.work.kinds import Duty, Kinds, Tools, describe
from p2p_aios.types.views import WorkView
from p2p_aios.units import Address, Hash

SHOWN_BLOCKS_MAX: Final = 12
"""A duty that was done is begun again if the state does not show it after so many blocks."""
BACKLOG_MAX: Final = 64
"""Final blocks not yet looked at; where there are more, the whole state is read again."""
TOLD_MAX: Final = 1024
log = logging.getLogger(__name__)


class Dispatcher:
    """The duties under way."""

    def __init__(self, tools: Tools, kinds: Kinds) -> None:
        """Leaves out the kinds that need Ray where there is none."""
        has_gateway = tools.gateway.is_configured
        self._tools = tools
        self._kinds = {kind.duty: kind for kind in kinds if has_gateway or not kind.needs_gateway}
        self._book = DutyBook(tools.key.address, tuple(self._kinds.values()))
        self._queue = DutyQueue(self._book.due)
        self._under_way: Counter[type[Duty]] = Counter()
        self._done: Counter[type[Duty]] = Counter()
        self._failed: Counter[type[Duty]] = Counter()
        self._told: dict[Address | None, str] = {}
        """The latest fault of each worker since its last success."""
        self._backlog: list[Mapping[bytes, bytes | None]] | None = None
        """What final blocks wrote, not yet looked at; None where the whole state must be read."""
        self._block = trio.Event()
        self._looked = trio.Event()

    def wake(self, final: Sequence[Candidate]) -> None:
        """Blocks became final."""
        if self._backlog is not None:
            self._backlog.extend(candidate.execution.writes for candidate in final)
            if len(self._backlog) > BACKLOG_MAX:
                self._backlog = None
        self._block.set()

    def figures(self) -> tuple[WorkView, ...]:
        """How each kind of duty fares."""
        return tuple(
            WorkView(
                kind=kind.name,
                due=self._book.counts[duty],
                under_way=self._under_way[duty],
                done=self._done[duty],
                failed=self._failed[duty],
            )
            for duty, kind in self._kinds.items()
        )

    async def run(self) -> None:
        """Do what is due until cancelled."""
        async with trio.open_nursery() as nursery:
            while self._kinds:
                self._block = trio.Event()
                backlog, self._backlog = self._backlog, []
                if backlog is None or self._book.is_touched_by(backlog):
                    # In a thread: a block may have touched hundreds of rounds of hundreds of seats.
                    self._queue.add(await trio.to_thread.run_sync(self._look, backlog))
                self._looked.set()
                self._looked = trio.Event()
                for duty in self._queue.begin(trio.current_time()):
                    nursery.start_soon(self._do, duty)
                await self._block.wait()

    def _look(self, backlog: list[Mapping[bytes, bytes | None]] | None) -> tuple[Duty, ...]:
        """Bring the book up to date; what has fallen due."""
        with self._tools.chain.state() as state:
            if backlog is None:
                return self._book.read(state)
            return self._book.follow(state, backlog)

    async def _do(self, duty: Duty) -> None:
        kind = self._kinds[type(duty)]
        self._under_way[kind.duty] += 1
        is_over = False
        try:
            await self._until_shown(duty, await kind.perform(self._tools, duty))
            is_over = True
            self._told.pop(duty.worker, None)
        except (Invalid, Unavailable) as error:
            self._tell(duty, str(error))
        except Corrupt:
            raise
        except Exception:  # what a gateway answers must not end the node
            log.exception("duty %s failed", describe(kind, duty))
        finally:
            self._under_way[kind.duty] -= 1
        self._count(duty, is_over)
        if is_over:
            self._queue.finish(duty)
        else:
            self._queue.fail(duty, trio.current_time(), kind.rest_s_max)

    def _tell(self, duty: Duty, fault: str) -> None:
        """A standalone worker is in no cluster, which would be logged with each standing job."""
        if len(self._told) >= TOLD_MAX:
            self._told.clear()
        is_known = duty.worker is not None and self._told.get(duty.worker) == fault
        self._told[duty.worker] = fault
        name = describe(self._kinds[type(duty)], duty)
        log.log(logging.DEBUG if is_known else logging.INFO, "duty %s failed: %s", name, fault)

    def _count(self, duty: Duty, is_over: bool) -> None:
        """A transaction that was lost has done nothing."""
        outcomes = self._done if is_over and duty not in self._book.due else self._failed
        outcomes[type(duty)] += 1

    async def _until_shown(self, duty: Duty, submitted: Hash | None) -> None:
        """Wait until the duty is not due any more, or its transaction is lost. While a transaction
        waits for a block, a second one would only cost its sender a second fee."""
        last = self._tools.chain.tip.height + SHOWN_BLOCKS_MAX
        transactions = self._tools.transactions
        while duty in self._book.due:
            height = self._tools.chain.tip.height
            watched = None if submitted is None else transactions.outcomes.find(submitted)
            if watched is not None and watched.is_void(height):
                return
            is_waiting = submitted is not None and transactions.mempool.contains(submitted)
            if height >= last and not is_waiting:
                return
            await self._looked.wait()
