"""Why the contributor of a seat was paid, or not, as a stable code."""

from enum import IntEnum

from p2p_aios.ledger.learning.records import LearningRound, RoundPhase, RoundSeat
from p2p_aios.types.learning import Reason, Verdict, refusal_code
from p2p_aios.types.masking import MaskStep


class BondState(IntEnum):
    """What has happened to the bond of a seat."""

    NONE = 0
    """The contributor has not committed, so there was no bond."""
    LOCKED = 1
    RETURNED = 2
    LOST = 3


def reason_of_seat(round_: LearningRound, seat: RoundSeat) -> str | None:
    """The reason for the payment of a seat. None if it is not decided yet.

    If a round was voided, its code is the reason for all who did their part.
    """
    if seat.refusal is not None:
        return "seat_declined"
    is_stopped = seat.is_lost or (round_.code and round_.step is MaskStep.KEYS)
    if seat.commitment is None and seat.mask and seat.mask.keys and is_stopped:
        return round_.code or Reason.SUM_HIDDEN.code
    if seat.commitment is None:
        return None if round_.phase is RoundPhase.COMMIT else "update_uncommitted"
    if seat.update is None and round_.had_room is not None:
        return "update_unrevealed" if round_.had_room else "blocks_full"
    if seat.verdict is not None and seat.verdict is not Verdict.ACCEPTED:
        return refusal_code(seat.verdict)
    if round_.settled is None:
        return round_.code
    reason = round_.settled.reasons[round_.accepted.index(seat)]
    return accepted_code(reason, seat.debt, seat.paid)


def accepted_code(reason: Reason, debt: int, paid: int) -> str:
    """The code for an accepted update.

    The panel measures only the update. debt: harm that its contributor had to make good first.
    """
    return "repays_earlier_harm" if reason is Reason.EARNED and debt and not paid else reason.code


def bond_state(round_: LearningRound, seat: RoundSeat) -> BondState:
    """What has happened to the bond of a seat so far."""
    if seat.commitment is None:
        return BondState.NONE
    if seat.update is None and round_.had_room is not None:
        return BondState.LOST if round_.had_room else BondState.RETURNED
    if seat.verdict is not None:
        return BondState.RETURNED if seat.verdict is Verdict.ACCEPTED else BondState.LOST
    return BondState.RETURNED if round_.phase is RoundPhase.VOIDED else BondState.LOCKED
