"""Checks the transactions of clients, so that bad ones cannot load the running node.

The node checks all that it gets, because a wrong transaction would make its next block invalid. So
while clients send only good batches, one batch at a time goes to the node without a check here.

If the node is overloaded, its refusal is repeated here for the pause that it has asked for. So most
of a flood never reaches the node.
"""

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from math import inf
from typing import Final

import trio

from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.mempool.backlog import is_ordinary, is_overload
from p2p_aios.mempool.checked import CheckedCache
from p2p_aios.params import Params
from p2p_aios.rpc.chain.running import RunningNode, Submission
from p2p_aios.store.snapshot import Snapshot, history_pruned
from p2p_aios.store.states import FinalizedState
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Hash, Height

CHECKED_COUNT_MAX: Final = 8_192
CHECKED_BYTES_MAX: Final = 4 << 20
"""Limits for checked transactions that are kept until they are submitted."""
CHECKS_AHEAD_MAX: Final = 2
"""Largest number of messages whose transactions are checked at the same time."""
EARLY_MAX: Final = 8_192
"""Largest number of results that are kept until `submit` asks for them."""
EARLY_S_MAX: Final = 30.0
"""How long results are kept. Nobody asks for the results of a client that has left, and a refused
transaction may be admissible later."""
WARY_S: Final = 60.0
"""After a batch with a bad transaction, all are checked here for this time."""
CROWDED_S: Final = 5.0
"""For this time after an overload, batches go to the node one after the other. Otherwise they would
be checked here, only to be refused there."""


class Submissions:
    """Checks transactions, and passes the good ones to the node."""

    def __init__(
        self,
        snapshot: Callable[[], Snapshot],
        params: Params,
        chain_id: Hash,
        rulebook: Rulebook,
        node: RunningNode,
    ) -> None:
        self._rulebook = rulebook
        self._snapshot = snapshot
        self._params = params
        self._node = node
        self._checked = CheckedCache(
            chain_id, rulebook.vocabulary, CHECKED_COUNT_MAX, CHECKED_BYTES_MAX
        )
        self._checks = trio.CapacityLimiter(CHECKS_AHEAD_MAX)
        self._early: dict[Submission, tuple[float, Hash | AiosError]] = {}
        """Time and result of the transactions that were passed to the node in advance, oldest
        first."""
        self._wary_until_s = -inf
        self._is_passing = False
        """Whether the node has a batch that was not checked here."""
        self._overload: AiosError | None = None
        """The node's last refusal for overload."""
        self._overload_until_s = -inf
        self._crowd = trio.Lock()

    async def check_ahead(self, raws: Sequence[bytes]) -> None:
        """Check transactions in one worker thread before they are submitted. Errors are raised
        later."""
        unknown = [raw for raw in dict.fromkeys(raws) if raw not in self._checked]
        found = await trio.to_thread.run_sync(
            self._checked.check_all, unknown, limiter=self._checks
        )
        self._checked.remember_all(unknown, found)

    async def submit_ahead(self, submissions: Sequence[Submission]) -> AiosError | None:
        """Pass transactions to the node together, in order. `submit` then returns the result of
        each. But if all of them meet an overload, this only returns its refusal."""
        if overload := self._find_overload(submissions):
            return overload
        is_crowded = trio.current_time() < self._overload_until_s + CROWDED_S
        async with self._crowd if is_crowded else nullcontext():
            if overload := self._find_overload(submissions):
                return overload
            await self._pass_warily(submissions)
        return None

    async def _pass_warily(self, submissions: Sequence[Submission]) -> None:
        harmless = 0
        try:
            if self._is_passing or trio.current_time() < self._wary_until_s:
                harmless = await self._pass_checked(submissions)
            else:
                harmless = await self._pass_unchecked(submissions)
        finally:  # A client that leaves must not hide what it has sent.
            if harmless < len(submissions):
                self._wary_until_s = trio.current_time() + WARY_S

    async def _pass_checked(self, submissions: Sequence[Submission]) -> int:
        await self.check_ahead([each.raw for each in submissions])
        faults = zip(submissions, self._find_faults(submissions), strict=True)
        return await self._pass([each for each, fault in faults if fault is None])

    async def _pass_unchecked(self, submissions: Sequence[Submission]) -> int:
        self._is_passing = True
        try:
            return await self._pass(submissions)
        finally:
            self._is_passing = False

    async def _pass(self, submissions: Sequence[Submission]) -> int:
        """Keep the node's results for `submit`. Returns how many it has not found bad."""
        results = await self._ask_node(submissions)
        self._forget_early()
        now_s = trio.current_time()
        for submission, result in zip(submissions, results, strict=True):
            self._early.pop(submission, None)
            self._early[submission] = now_s, result
        return sum(not isinstance(result, AiosError) or is_overload(result) for result in results)

    async def _ask_node(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        results = await self._node.submit_all(submissions)
        for result in results:
            if isinstance(result, AiosError) and is_overload(result):
                self._overload = result.again()
                self._overload_until_s = trio.current_time() + result.details["retry_ms"] / 1000
                break
        return results

    def _find_overload(self, submissions: Sequence[Submission]) -> AiosError | None:
        """The refusal for overload, if the node has just given it to transactions like these."""
        overload = self._overload
        if overload is None or trio.current_time() >= self._overload_until_s:
            return None
        least, tags = overload.details["least"], self._rulebook.urgent_tags
        if all(is_ordinary(each.raw, least, tags) for each in submissions):
            return overload.again()
        return None

    async def submit(self, submission: Submission) -> Hash:
        """Submit a transaction and return its id.

        Raises as `check_transaction`, `check_admission` and the node.
        """
        self._forget_early()
        _, early = self._early.pop(submission, (0.0, None))
        result = early or self._find_overload([submission]) or self._find_faults([submission])[0]
        if result is None:
            (result,) = await self._ask_node([submission])
        if not isinstance(result, AiosError):
            return result
        if result.has(Trait.PAST):
            # A client may send a transaction again that is already final.
            transaction = self._checked.check(submission.raw)
            if self._is_final(transaction):
                return transaction.id
        raise result

    def _forget_early(self) -> None:
        """Remove results that are too old, and the oldest ones if there are too many."""
        latest_s = trio.current_time() - EARLY_S_MAX
        while self._early:
            oldest = next(iter(self._early))
            if len(self._early) <= EARLY_MAX and self._early[oldest][0] > latest_s:
                break
            del self._early[oldest]

    def _find_faults(self, submissions: Sequence[Submission]) -> Sequence[AiosError | None]:
        """The errors with which the node would refuse them, as far as the finalized state shows
        this."""
        try:
            with self._snapshot() as snapshot:
                tip = snapshot.tip()
                height = Height(0) if tip is None else tip.height
                state = FinalizedState(snapshot)
                self._checked.forget_expired(height)
                return [self._find_fault(state, height, each.raw) for each in submissions]
        except Unavailable as fault:
            return [fault] * len(submissions)

    def _find_fault(self, state: FinalizedState, height: Height, raw: bytes) -> AiosError | None:
        try:
            check_admission(self._rulebook, state, self._params, height, self._checked.check(raw))
        except (Invalid, Unavailable) as fault:
            return fault
        return None

    def _is_final(self, transaction: CheckedTransaction) -> bool:
        """Raises Unavailable(`history_pruned`) if it may be in a block that this node lacks."""
        earliest = max(1, transaction.body.expires - self._params.transaction_lifetime_blocks)
        with self._snapshot() as snapshot:
            if snapshot.find_transaction(transaction.id) is not None:
                return True
            if snapshot.has_gap() and earliest < (first := snapshot.first_outcome_height()):
                fault = history_pruned("the block that may have this transaction", first)
                fault.mark(Trait.UNDECIDED)
                raise fault
        return False
