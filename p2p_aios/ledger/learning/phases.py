"""The phases of a learning round. `TRANSITIONS` contains all changes from one phase to another.

    COMMIT   contributors publish the hashes of their updates
    REVEAL   they publish the updates
    INSPECT  the panel fetches the updates, and decides which ones it uses
    SEAL     its members calculate the result, and publish the hashes of their results
    ATTEST   they publish the results
    SETTLED  the round has a new model
    VOIDED   the round has no new model; `LearningRound.code` is the cause

`rounds`, `inspection` and `attestation` handle bonds, payments and events at each change. A masked
round has further steps within COMMIT and SEAL: `types.masking.MaskStep`.
"""

from dataclasses import replace
from enum import StrEnum
from typing import Any, Final

from p2p_aios.errors import require
from p2p_aios.ledger.learning.records import LearningRound, RoundPhase


class Cause(StrEnum):
    """Why a round changes its phase. Causes that void a round are the codes that clients see."""

    COMMITTED = "updates_committed"
    """All seats have committed, or the window is over and enough seats have committed."""
    REVEALED = "updates_revealed"
    """All committed updates are revealed, or the window is over and at least one is revealed."""
    INSPECTED = "updates_inspected"
    """More than 2/3 of the panel's weight has inspected the updates, and enough are accepted."""
    SEALED = "results_sealed"
    """More than 2/3 of the panel's weight has sealed a result."""
    AGREED = "panel_agreed"
    """More than 2/3 of the panel's weight attested the same result."""
    TOO_FEW = "too_few_updates"
    """Fewer updates than the task needs were committed or accepted, or none was revealed. In a
    masked round, those of a lost group do not count."""
    NO_ROWS = "no_test_rows"
    """The panel can use none of the examiners' test rows."""
    NO_QUORUM = "no_quorum"
    """The window is over, and the panel has not agreed."""
    UNFIT = "task_unfit"
    """The panel agreed that no model of this task can be scored."""
    DISPLACED = "task_displaced"
    """Another task has taken the place of this one."""
    CANCELLED = "task_cancelled"
    """The submitter has cancelled the task, before any update could be public."""


TRANSITIONS: Final = {
    (RoundPhase.COMMIT, Cause.COMMITTED): RoundPhase.REVEAL,
    (RoundPhase.COMMIT, Cause.TOO_FEW): RoundPhase.VOIDED,
    (RoundPhase.COMMIT, Cause.DISPLACED): RoundPhase.VOIDED,
    (RoundPhase.COMMIT, Cause.CANCELLED): RoundPhase.VOIDED,
    (RoundPhase.REVEAL, Cause.REVEALED): RoundPhase.INSPECT,
    (RoundPhase.REVEAL, Cause.TOO_FEW): RoundPhase.VOIDED,
    (RoundPhase.REVEAL, Cause.DISPLACED): RoundPhase.VOIDED,
    (RoundPhase.INSPECT, Cause.INSPECTED): RoundPhase.SEAL,
    (RoundPhase.INSPECT, Cause.TOO_FEW): RoundPhase.VOIDED,
    (RoundPhase.INSPECT, Cause.NO_ROWS): RoundPhase.VOIDED,
    (RoundPhase.INSPECT, Cause.NO_QUORUM): RoundPhase.VOIDED,
    (RoundPhase.INSPECT, Cause.DISPLACED): RoundPhase.VOIDED,
    (RoundPhase.SEAL, Cause.SEALED): RoundPhase.ATTEST,
    (RoundPhase.SEAL, Cause.TOO_FEW): RoundPhase.VOIDED,
    (RoundPhase.SEAL, Cause.NO_QUORUM): RoundPhase.VOIDED,
    (RoundPhase.SEAL, Cause.DISPLACED): RoundPhase.VOIDED,
    (RoundPhase.ATTEST, Cause.AGREED): RoundPhase.SETTLED,
    (RoundPhase.ATTEST, Cause.UNFIT): RoundPhase.VOIDED,
    (RoundPhase.ATTEST, Cause.NO_QUORUM): RoundPhase.VOIDED,
    (RoundPhase.ATTEST, Cause.DISPLACED): RoundPhase.VOIDED,
}


def change_phase(learning_round: LearningRound, cause: Cause, **changes: Any) -> LearningRound:
    """The round in its next phase, with other changes to its fields."""
    following = require(
        TRANSITIONS.get((learning_round.phase, cause)),
        f"{cause} cannot end {learning_round.phase.name}",
    )
    code = cause.value if following is RoundPhase.VOIDED else None
    return replace(learning_round, phase=following, code=code, **changes)
