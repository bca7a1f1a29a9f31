"""Finds the workers that can take a part of a batch.

A block may look at a thousand waiting parts that fit none of a thousand workers. So a set of
workers is a bit mask, and such a part costs a few operations on masks.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import cached_property
from itertools import accumulate

from p2p_aios.ledger.compute.audits import cover_of
from p2p_aios.ledger.compute.confidential.contacts import can_hold_part
from p2p_aios.ledger.compute.parts import needs_of
from p2p_aios.ledger.compute.records import ComputeJob, PartNeeds, Worker, WorkerTerms, decliners_of
from p2p_aios.ledger.compute.workers import arithmetic_of, terms_of
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.engines import EngineId
from p2p_aios.types.pretrained import NO_BASES, PretrainedBase
from p2p_aios.types.trainings import SubmitTraining
from p2p_aios.units import Address, Amount

_MaskFrom = Callable[[int], int]
"""Gives the mask of the workers whose value reaches a bound."""


class FittingWorkers:
    """The workers that accept batches, during the assignments of one block."""

    def __init__(
        self, state: State, workers: Iterable[Worker], absent: Iterable[Address] = ()
    ) -> None:
        self._state = state
        self._workers = [worker for worker in workers if JobKind.BATCH in worker.kinds]
        self._bits = {worker.address: 1 << at for at, worker in enumerate(self._workers)}
        self._free = self._mask(worker.address for worker in self._workers if worker.has_room)
        self._absent = self._mask(absent)
        self._held = {worker.address: worker.held for worker in self._workers}
        accepted = [worker.batches or NO_BASES for worker in self._workers]
        self._named: dict[bytes | str, int] = defaultdict(int)
        """By the id or the owner of a base."""
        for at, bases in enumerate(accepted):
            for id in bases.ids:
                self._named[id] |= 1 << at
            for owner in bases.owners:
                self._named[owner] |= 1 << at
        self._large_enough = _at_least(enumerate(bases.parameters_max for bases in accepted))
        self._covering = _at_least(enumerate(map(cover_of, self._workers)))
        self._by_arithmetic = {1: -1}
        self._by_versions: dict[str, tuple[_MaskFrom, _MaskFrom]] = {}

    def accepting(self, base: PretrainedBase | None) -> list[Worker]:
        return self._members(self._accepting(base))

    def fit(self, job: ComputeJob) -> bool:
        """Tell whether any of them, even a busy one, could get this part."""
        return bool(self._fitting(job))

    def accept(self, order: SubmitJob) -> bool:
        """Tell whether the offer of any of them covers a new part."""
        return bool(self._offering(needs_of(order), order.payment))

    def candidates(self, job: ComputeJob) -> list[Address]:
        """The free workers that fit a part, and among these hold the fewest jobs."""
        if not self._free:
            return []
        fitting = self._fitting(job)
        # A worker that is off always has room. So the part rather waits for a busy one.
        fitting = fitting & ~self._absent or fitting
        preferred = fitting & ~self._mask(job.missed) or fitting
        free = [worker.address for worker in self._members(preferred & self._free)]
        fewest = min((self._held[address] for address in free), default=0)
        return [address for address in free if self._held[address] == fewest]

    def trainers(
        self, order: SubmitTraining, without: Iterable[Address], needed: int
    ) -> list[Worker]:
        """The workers that fit a training, also busy ones. None if they are too few."""
        fitting = self._accepting(order.work.base) & self._taking(order.payment)
        fitting &= ~self._mask(without)
        return self._members(fitting) if fitting.bit_count() >= needed else []

    def note(self, worker: Worker) -> None:
        """This worker has got a job of any kind."""
        self._held[worker.address] = worker.held
        if not worker.has_room:
            self._free &= ~self._mask((worker.address,))

    def _fitting(self, job: ComputeJob) -> int:
        needs = needs_of(job.order)
        barred = self._mask((*job.struck, *decliners_of(self._state, job)))
        fitting = self._offering(needs, job.escrow) & ~barred
        if needs.worker is None:
            return fitting
        return (
            fitting & self._mask((needs.worker,)) if can_hold_part(self._state, needs.worker) else 0
        )

    def _offering(self, needs: PartNeeds, payment: Amount) -> int:
        able = self._running(needs.engine) if needs.engine else self._having(needs.arithmetic)
        if needs.brought_mib:
            able &= self._taking_brought(needs.brought_mib)
        barred = self._mask(needs.avoided)
        return able & self._accepting(needs.base) & self._taking(payment) & ~barred

    def _taking(self, payment: Amount) -> int:
        """Those whose bond covers the payment, and who ask for no more."""
        return self._covering(payment) & ~self._asking(payment + 1)

    def _running(self, wanted: EngineId) -> int:
        """As `EngineId.covers`."""
        if wanted.name not in self._by_versions:
            listed = self._listed[wanted.name]
            self._by_versions[wanted.name] = (
                _at_least((at, engine.task_version) for at, engine in listed),
                _at_least((at, engine.format_version) for at, engine in listed),
            )
        by_task, by_format = self._by_versions[wanted.name]
        return by_task(wanted.task_version) & by_format(wanted.format_version)

    @cached_property
    def _terms(self) -> list[WorkerTerms]:
        return [terms_of(self._state, worker.address) for worker in self._workers]

    @cached_property
    def _asking(self) -> _MaskFrom:
        return _at_least(enumerate(terms.price_min for terms in self._terms))

    @cached_property
    def _taking_brought(self) -> _MaskFrom:
        return _at_least(enumerate(terms.brought_mib for terms in self._terms))

    @cached_property
    def _listed(self) -> dict[str, list[tuple[int, EngineId]]]:
        """By the name of an engine: the position of each worker that lists it, and its entry."""
        listed = defaultdict(list)
        for at, terms in enumerate(self._terms):
            for engine in terms.engines:
                listed[engine.name].append((at, engine))
        return listed

    def _accepting(self, base: PretrainedBase | None) -> int:
        """As `AcceptedBases.covers`. All bits of -1 are set."""
        if base is None:
            return -1
        by_owner = self._named[base.name.partition("/")[0]] & self._large_enough(base.parameters)
        return self._named[base.id] | by_owner

    def _having(self, arithmetic: int) -> int:
        """Those with this version of the exact pass. The state is read once, and only if needed."""
        if arithmetic not in self._by_arithmetic:
            self._by_arithmetic[arithmetic] = self._mask(
                address
                for address in self._bits
                if arithmetic_of(self._state, address) >= arithmetic
            )
        return self._by_arithmetic[arithmetic]

    def _mask(self, addresses: Iterable[Address]) -> int:
        return sum(self._bits.get(address, 0) for address in dict.fromkeys(addresses))

    def _members(self, mask: int) -> list[Worker]:
        return [worker for at, worker in enumerate(self._workers) if mask >> at & 1] if mask else []


def _at_least(values: Iterable[tuple[int, int]]) -> _MaskFrom:
    """Index pairs of a worker's position and its value."""
    descending = sorted(values, key=lambda pair: -pair[1])
    masks = [0, *accumulate(1 << at for at, _ in descending)]
    return lambda bound: masks[bisect_right(descending, -bound, key=lambda pair: -pair[1])]
