"""Runs a confidential training: each trial keeps its two workers, and goes part by part."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

import trio

from compute.batch.encryption import EncryptedModel, PartCipher, encrypt_model
from compute.pretrained.api import find_base, open_base
from compute.sdk.buying.confidential.course import TrainingCourse
from compute.sdk.buying.confidential.desk import OrderNews
from compute.sdk.buying.confidential.draw import draw_by_bond
from compute.sdk.buying.confidential.parts import ConfidentialOrders
from compute.sdk.buying.confidential.states import TrainingResults
from compute.sdk.buying.orders import ANY_ROWS, AVOIDING_S
from compute.sdk.buying.outcomes import had_no_turn
from compute.sdk.buying.trial_prices import DRAWN, choose_payment, choose_window
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.ledger.compute.trainings.records import REPLACEMENTS_MAX
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.units import Address, Amount, Cid, Hash

_DRAWS_MAX: Final = TRAINING_SEATS + REPLACEMENTS_MAX
"""For one trial in one run. Each is another reader, and a chance for one owner to get both."""


@dataclass
class ConfidentialTrials(ConfidentialOrders):
    """One run of a confidential training on the network. Its `price` is that of a part."""

    _chosen: TrainingCourse
    payments: dict[int, Amount] = field(default_factory=dict)
    """By trial. Those of the quote hold for the run."""

    _NO_SECOND = "a training needs a second worker", "train here with --local"

    def __post_init__(self) -> None:
        super().__post_init__()
        self.course = self._chosen
        self._seats: list[list[Address]] = [[] for _ in self.course.trials]
        self._draws: Counter[int] = Counter()
        for order in sorted(self.book.orders.values(), key=lambda order: order.number):
            seats = self._seats[self.course.starts[order.number].trial]
            seats[:] = [order.worker, *(it for it in seats if it != order.worker)]
        for trial, seats in enumerate(self._seats):
            self._draws[trial] = min(TRAINING_SEATS, len(seats))
            self._results.drop_unusable(trial)  # An earlier run may have accepted such a state.

    @property
    def group_rows(self) -> int:
        return 1

    @cached_property
    def _results(self) -> TrainingResults:
        return TrainingResults(self.book, self.job_key, self.choices, self._tell, self.course)

    def present(self, workers: Sequence[BatchOffer]) -> list[BatchOffer]:
        """Keep also those that have missed the work of others, since anybody can cause that."""
        since_s = trio.current_time() - AVOIDING_S
        running = (offer for offer in workers if offer.condition in DRAWN)
        return [it for it in running if self._missed_s.get(it.address, since_s) <= since_s]

    def write_order(self, number: int, rows: Cid, workers: Sequence[BatchOffer]) -> SubmitJob:
        place = self.course.starts[number].trial
        trial, price = self.course.trials[place], self.payments.get(place, self._terms.price)
        payment = self.payments[place] = choose_payment(trial.part_ms, price, self.tariff, workers)
        size = sum(map(len, self.course.blobs))
        usual = choose_window(trial.part_ms, trial.work.base, size, self.tariff)
        part = self._arguments(number)
        inputs, window = (rows, *part.spec.blobs), self._terms.window_blocks or usual
        return SubmitJob(JobKind.BATCH, inputs, encode_part(part), payment, window)

    @property
    def _has_all_results(self) -> bool:
        return all(number is None for number in self.course.current)

    def _arguments(self, number: int) -> EnginePart:
        """`ANY_ROWS` stands for a state, so that no later part of a trial has a higher fee."""
        part, trial = super()._arguments(number), self.course.starts[number].trial
        spec = replace(part.spec, blobs=(*part.spec.blobs, ANY_ROWS))
        return replace(part, spec=spec, batch=self.course.id_of(trial))

    def _needs_check(self) -> bool:
        """Also in a cancellation, whose process has not opened the base."""
        is_due = any(order.is_unchecked for order in self.book.active.values())
        return is_due or super()._needs_check()

    def _cannot_wait(self, job: Hash) -> bool:
        """A part that was left aside gets no second copy."""
        number = self.book.orders[job].number
        is_aside = number not in self.course.current and len(self._results.list_copies(number)) < 2
        return is_aside or super()._cannot_wait(job)

    def _prepare_check(self) -> None:
        if (base := self.course.spec.base) is not None:
            open_base(self.course.base_name)
            find_base(base)

    def _least_payment(self, _number: int) -> int:
        return 0  # `choose_payment` explains a price that no two bonds cover.

    def _encrypt_model(self, number: int) -> EncryptedModel:
        rows, before = self.model, self.course.starts[number].before
        if before is None:
            return rows
        spec = replace(self.course.spec, blobs=(before,))
        state = encrypt_model(self.job_key, spec, [self.course.load(before)])
        both = replace(rows.spec, blobs=rows.spec.blobs + state.spec.blobs)
        return EncryptedModel(both, rows.blobs + state.blobs)

    def _encrypt_rows(self, cipher: PartCipher) -> bytes:
        opened = self.course.open_part(cipher.part.part - 1)
        return cipher.encrypt_rows(self.job_key, opened.part.spec, opened.rows)

    def _count_held(self, number: int) -> int:
        start = self.course.starts[number]
        return self.course.trials[start.trial].checkpoint_bytes * (2 if start.before else 1)

    def _draw_workers(
        self, number: int, fitting: Sequence[BatchOffer], _count: int, may_queue: bool
    ) -> list[BatchOffer]:
        """A busy worker keeps its seat, or whoever keeps it busy could have it drawn again."""
        trial = self.course.starts[number].trial
        holders = [order.worker for order in self._results.list_copies(number)]
        others = {offer.address: offer for offer in fitting}
        staying = [worker for worker in self._seats[trial] if worker in others]
        seated = [others.pop(worker) for worker in staying[: TRAINING_SEATS - len(holders)]]
        while len(holders) + len(seated) < TRAINING_SEATS:
            self._count_draw(trial)
            seated.append(others.pop(draw_by_bond([*others.values()]).address))
        self._seats[trial] = [*holders, *(offer.address for offer in seated)]
        return seated if may_queue or all(map(self._draw.has_place, seated)) else []

    def _count_draw(self, trial: int) -> None:
        self._draws[trial] += 1
        if self._draws[trial] > _DRAWS_MAX:
            raise Invalid(
                "job_refunded",
                "too many workers have failed or cheated, and each further one would read the "
                "rows; see `aios worker list`, and name two with --worker, or repeat the command",
            )

    def _hear(self, news: OrderNews) -> None:
        super()._hear(news)
        if news.view and had_no_turn(news.view):
            self._missed_s.pop(self.book.orders[news.job].worker, None)
