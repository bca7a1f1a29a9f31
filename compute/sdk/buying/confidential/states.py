"""Decides which states of a confidential training count."""

from collections.abc import Sequence
from dataclasses import dataclass
from secrets import SystemRandom

import trio

from compute.batch.concealing import concealing
from compute.batch.encryption import decrypt_state
from compute.fitting.api import FailureCause, read_recipe
from compute.fitting.confidential import run_opened
from compute.models.overtime import dropping_when
from compute.sdk.buying.confidential.book import ConfidentialOrder, Judgement
from compute.sdk.buying.confidential.checking import CheckedCopies
from compute.sdk.buying.confidential.course import TrainingCourse
from compute.sdk.buying.confidential.results import OrderResults
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import require
from p2p_aios.units import ZERO_HASH, Cid, Hash


@dataclass
class TrainingResults(OrderResults):
    """In the journal, the result of a part is the CID of its state."""

    course: TrainingCourse

    def share_checked(self, _rows: int) -> float:
        return self.choices.part_share

    def draw_sample(self, _rows: int) -> int:
        return int(SystemRandom().random() < self.choices.part_share)

    def count_unordered(self, number: int) -> int:
        is_current = self.course.current[self.course.starts[number].trial] == number
        return super().count_unordered(number) if is_current else 0

    def list_unordered(self, most: int) -> list[int]:
        current = sorted(number for number in self.course.current if number is not None)
        return [*filter(self.count_unordered, current)][:most]

    def calculate(
        self, outputs: dict[ConfidentialOrder, bytes], known: bytes, sample_rows: int
    ) -> tuple[CheckedCopies, bytes]:
        number, cids, unreadable = next(iter(outputs)).number, dict[Hash, Cid](), {}
        state = b""
        for order, output in outputs.items():
            if (opened := decrypt_state(self.cipher_of(order).key.outer, output)) is None:
                unreadable[order.job] = 0
            else:
                state, cids[order.job] = opened, cid_of(opened)
        if unreadable:  # The other copy has then nothing to be compared with, and waits.
            return CheckedCopies(unreadable, 0), b""
        if known:
            cids[ZERO_HASH] = Cid(known)
        is_agreed = len(cids) > 1 and len(set(cids.values())) == 1
        is_due = sample_rows or self._is_doubted(number)
        if is_agreed and not is_due and self._is_usual(number, state):
            return CheckedCopies({}, 0), state
        right = cid_of(state := self._repeat(number))
        wrong = {job: 0 for job, cid in cids.items() if cid != right}
        return CheckedCopies(wrong, 1), state if len(wrong) < len(cids) else b""

    async def check(self, orders: Sequence[ConfidentialOrder]) -> None:
        await super().check(orders)
        self.drop_unusable(self.course.starts[orders[0].number].trial)

    def drop_unusable(self, trial: int) -> None:
        """Go back if a trial has ended with an unsound state, or could not use the one before.

        Two workers have then agreed on a false one. The latest that the buyer has not calculated
        is ordered again.
        """
        book, course = self.book, self.course
        if course.current[trial] is not None:
            return
        last = course.passed[trial][-1]
        state = course.judge(last, course.load(require(course.state_after(last), "it has passed")))
        if state.failure is not FailureCause.STATE:
            return
        for number in reversed(course.passed[trial]):
            accepted = [it for it in book.of_part(number) if it.judgement is Judgement.ACCEPTED]
            if not any(order.checked_rows for order in accepted):
                self.tell(f"the workers of part {number + 1} may have agreed on a false state")
                with self._journal.together():
                    for order in accepted:
                        # An open one still has its output, and can be accused.
                        judgement = Judgement.UNCHECKED if order.is_open else Judgement.DISCARDED
                        book.change(order.job, judgement=judgement)
                    self.update(number)
                return

    def _is_usual(self, number: int, blob: bytes) -> bool:
        """Tell whether a state can follow this part, and is no failure, which is cheap to fake."""
        start = self.course.starts[number]
        work = self.course.trials[start.trial].work
        state = self.course.judge(number, blob)
        steps = (start.part + 1) * read_recipe(self.course.load(work.recipe)).part_steps
        can_go_on = state.is_last or (start.part + 1 < work.parts and state.steps == steps)
        return state.failure is None and can_go_on

    def _is_doubted(self, number: int) -> bool:
        """Tell whether a state of this part was accepted on trust, and then thrown away."""
        orders = self.book.of_part(number)
        return any(it.is_compared and it.judgement is not Judgement.ACCEPTED for it in orders)

    def _repeat(self, number: int) -> bytes:
        opened = self.course.open_part(number)
        try:
            with concealing(), dropping_when(_is_cancelled):  # The buyer may be a node, with a log.
                return run_opened(opened, None)
        finally:
            trio.from_thread.check_cancelled()

    def _update_part(self, number: int, results: bytes = b"") -> None:
        cid = cid_of(results) if results else None
        with self._journal.together():
            super()._update_part(number, cid or b"")
            if cid and cid == self.course.state_after(number):
                self.course.keep_state(number, cid, results)
        self.course.follow(self.course.starts[number].trial)


def _is_cancelled() -> bool:
    try:
        trio.from_thread.check_cancelled()
    except trio.Cancelled:
        return True
    return False
