"""Decides when a worker hands work back (`DeclineJob`).

A node decides for the contributors in its Ray cluster, and any other worker for itself. So this
module imports nothing of a running node.
"""

from collections.abc import Hashable
from typing import Final

from p2p_aios.errors import AiosError, Invalid, Trait
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.params import Params
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobKind
from p2p_aios.types.trainings import PartOutcome, RevealPart, SealPart
from p2p_aios.units import ZERO_HASH, Address, Amount, Height

PATIENCE_S: Final = 15.0
"""For so long, inputs are searched again."""
WARY_PATIENCE_S: Final = 1.0
WARY_S: Final = 60.0
"""For so long after inputs have stayed missing, others of that submitter get `WARY_PATIENCE_S`.
Otherwise each of many empty orders would hold a place for the whole time."""
PERISHABLE_BLOCKS: Final = 8
"""The lifetime of a hand-back. It is free, so it gets into no block once its work has ended."""
SEARCHES_MAX: Final = 2048
_LARGE: Final = 2**32

OrderedWork = ComputeJob | TrainingJob


class InputPatience:
    """How long the search for inputs goes on. Only searches that found nothing count."""

    def __init__(self) -> None:
        self._missed_s: dict[Hashable, float] = {}
        self._wary_until_s: dict[Hashable, float] = {}

    def is_spent(
        self, submitter: Address, search: Hashable, now_s: float, *, is_urgent: bool
    ) -> bool:
        """Note a vain search, and tell whether to give up. The first one is never enough."""
        for noted in (self._missed_s, self._wary_until_s):
            if len(noted) > SEARCHES_MAX:
                del noted[next(iter(noted))]
        first_s = self._missed_s.setdefault(search, now_s)
        is_short = is_urgent or now_s < self._wary_until_s.get(submitter, now_s)
        if now_s < first_s + (WARY_PATIENCE_S if is_short else PATIENCE_S):
            return False
        del self._missed_s[search]  # The same seat can come back.
        self._wary_until_s[submitter] = now_s + WARY_S
        return True


def is_urgent(work: OrderedWork, worker: Address, height: Height) -> bool:
    """Tell whether a third of the window has passed, so that a longer search risks a miss."""
    held = work if isinstance(work, ComputeJob) else work.seat_of(worker)
    if held is None or held.deadline is None:
        return False
    return 3 * (held.deadline - height) <= 2 * work.order.window_blocks


def lowest_payment(work: OrderedWork, worker: Address, price_min: Amount, params: Params) -> Amount:
    """Find what this work must pay: the worker's fees for it, and at least its lowest price.

    Its own orders, standing work and TRAIN jobs are by its owner's consent, and may pay nothing.
    """

    def fee(action: Action | None = None) -> Amount:
        return choose_terms(ZERO_HASH, params, Height(_LARGE), _LARGE, action).fee

    if work.submitter == worker or _reads_own_rows(work):
        return Amount(0)
    if isinstance(work, ComputeJob):
        return max(price_min, fee())
    trained = work.order.work
    seal = SealPart(work.id, trained.parts - 1, ZERO_HASH)
    reveal = RevealPart(work.id, trained.parts - 1, PartOutcome(trained.recipe, is_last=True))
    return Amount(max(price_min, fee(seal) + fee(reveal)))


def is_hopeless(work: OrderedWork, fault: AiosError) -> bool:
    """Tell whether a failed calculation would always fail, and the chain may learn that.

    The refusal of a TRAIN job can depend on the owner's rows, so it is never published. Standing
    work cannot be handed back.
    """
    if isinstance(work, ComputeJob) and work.is_standing:
        return False
    is_final = fault.has(Trait.UNFIT) or (isinstance(fault, Invalid) and not fault.traits)
    return is_final and not _reads_own_rows(work)


def _reads_own_rows(work: OrderedWork) -> bool:
    return isinstance(work, ComputeJob) and work.order.kind is JobKind.TRAIN
