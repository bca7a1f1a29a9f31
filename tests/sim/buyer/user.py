"""The user of a world: runs the job, cancels it, and repeats a command that has not ended well."""

from contextlib import suppress

from compute.sdk.buying.core.state import Buyer, Goal, cancelled_batch
from compute.sdk.buying.outcomes import goes_on, is_open
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import GetJob, JobView, get_job
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingJob
from p2p_aios.ledger.execute import BuiltBlock
from p2p_aios.types.compute import CancelJob
from p2p_aios.types.event import Event
from p2p_aios.units import Amount
from tests.sim.buyer.chain import CHECK_BLOCKS, PARAMS
from tests.sim.buyer.conditions import Bound, Kind
from tests.sim.buyer.driver import Crashed, Run
from tests.sim.buyer.effects import Effects
from tests.sim.buyer.invariants import Invariants, Violation

CALM_RUNS_MAX = 4
"""A run may still end with the aftermath of a fault, or at the bound. So many are enough."""


class User:
    def __init__(self, effects: Effects, invariants: Invariants) -> None:
        self.effects, self.invariants = effects, invariants
        self.network, self.node, self.job = effects.network, effects.node, effects.job
        self.conditions = self.network.conditions
        self.ends: list[str] = []
        """How each run that buys has ended."""
        self._calm_runs = 0
        self.network.listeners.append(self._cancel_by_id)

    def act(self) -> None:
        """Go on until the job is complete, or cancelled for good."""
        self._set_first_bound()
        cancel_height = self.conditions.cancel_height
        while not self._buy(None if self.conditions.cancels_by_id else cancel_height):
            if cancel_height is not None and self.network.height >= cancel_height:
                cancel_height = None
                self._cancel()
                if not self.conditions.resumes:
                    return self._save_finished()
            self._pause()
        self.invariants.at_end(is_complete=True)

    def _set_first_bound(self) -> None:
        if self.conditions.bound is Bound.NONE or self.job.kind is Kind.PUBLIC_TRAINING:
            return
        quote = self.job.quote(self._open(Goal.LOOK))
        share = 1 if self.conditions.bound is Bound.QUOTE else self.network.random.random()
        self.job.max_cost = Amount(int(quote * share))
        self.network.note("user: the bound is", self.job.max_cost, "and the quote", quote)

    def _buy(self, stop_height: int | None) -> bool:
        """Run the command once. False unless it completes the job."""
        self.network.note("user: runs the job")
        self._calm_runs += self.network.is_calm
        end = self._run(self._open(Goal.LOOK)) if self.ends else ""
        if not end:
            buyer = self._open(Goal.BUY)
            if buyer.trials:  # Its only bound is its quote, which each run must keep.
                self.job.max_cost = self.job.quote(buyer)
            end = self._run(buyer, stop_height)
        self.ends.append(end)
        if end and (self.conditions.is_peaceful or self._calm_runs > CALM_RUNS_MAX):
            raise Violation("ending", "without any fault, a run ends with", end)
        if end == "max_cost_exceeded":
            self._raise_bound()
        return not end

    def _raise_bound(self) -> None:
        """Not while orders are open: a bound that admits an order must admit its defence."""
        if self.job.journal.cost().locked:
            self._calm_runs = 0
            return
        with suppress(Invalid):
            self.job.max_cost = max(self.job.max_cost, self.job.quote(self._open(Goal.LOOK)))
            self.network.note("user: raises the bound to", self.job.max_cost)

    def _cancel_by_id(self, _block: BuiltBlock, _events: list[Event]) -> None:
        if self.conditions.cancels_by_id and self.network.height == self.conditions.cancel_height:
            for work in [*filter(goes_on, self._find_ordered())][:1]:
                self.network.note("user: cancels", work.id, "by its id")
                self._send_cancellation(work)

    def _send_cancellation(self, work: JobView | TrainingJob) -> None:
        with suppress(Invalid):
            self.node.submit(self.effects.sign(CancelJob(work.id), Amount(0)))

    def _cancel(self) -> None:
        """Repeat the cancellation until all orders have ended."""
        self.network.note("user: cancels the job")
        while True:
            is_decided = not self.node.is_down and self._cancel_orders()
            if is_decided and self.job.choices:
                buyer = self._open(Goal.BUY)
                buyer.refusal = cancelled_batch()
                is_decided = self._run(buyer) in ("", "job_cancelled")
            if is_decided and not any(map(is_open, self._find_ordered())):
                return
            self._pause()

    def _cancel_orders(self) -> bool:
        """As the command does outside the core. False while an order may still become a job."""
        book, height = self.job.journal.read_book(), self.network.height
        going = [work for work in self._find_ordered() if goes_on(work)]
        if self.job.kind is Kind.PUBLIC_TRAINING:
            entries = [*book.pending.values()]
        else:
            entries = [order.entry for order in book.list_open() if order.signed]
        undecided = [it for it in entries if self.effects.find_outcome(it, height) is None]
        for entry in undecided:
            with suppress(Invalid):
                self.node.submit(self.effects.signed[entry.signed])
        for work in going:
            self._send_cancellation(work)
        self.network.wait_blocks(1)
        return not undecided or bool(self.job.choices)

    def _find_ordered(self) -> list[JobView | TrainingJob]:
        state, journal = self.network.chain.state, self.job.journal
        if self.job.kind is Kind.PUBLIC_TRAINING:
            found = [state.get(TRAININGS, part.job) for part in journal.parts if part.job]
        else:
            jobs = [order.job for order in journal.read_book().list_open()]
            found = [get_job.project(state, PARAMS, GetJob(job)) for job in jobs]
        return [work for work in found if work]

    def _save_finished(self) -> None:
        """Collect what is paid, when the faults are over."""
        network = self.network
        network.wait_blocks(max(0, self.conditions.calm_height - network.height))
        self._run(self._open(Goal.COLLECT))
        self.invariants.at_end(is_complete=False)

    def _open(self, goal: Goal) -> Buyer:
        return self.job.open(goal, self.node.draw_height())

    def _run(self, buyer: Buyer, stop_height: int | None = None) -> str:
        """Returns the code of its error. Empty if it has none."""
        try:
            error = Run(buyer, self.effects, self.invariants).run(stop_height)
            end = error.code if error else ""
        except Crashed:
            end = "crash"
        self.network.note("user: the run to", buyer.goal, "ends with", end or "success")
        self.invariants.after_run()
        return end

    def _pause(self) -> None:
        network = self.network
        if network.happens(self.conditions.absence):
            network.note("user: goes away")
            blocks = network.random.randint(CHECK_BLOCKS // 3, CHECK_BLOCKS + 10)
            network.hindered.update(range(network.height, network.height + blocks + 1))
            network.wait_blocks(blocks)
        network.wait_blocks(network.random.random())
        self.invariants.require_progress()
