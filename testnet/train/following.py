"""Follows the rounds of the training's task, and says what each has brought."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from compute.contributor.refusals import LOGGED, NEUTRAL
from compute.export.descriptions import (
    REASONS,
    ending_text,
    metric_values,
    metrics_text,
    refusal_text,
)
from compute.sdk.learning import closed_rounds
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.queries import RoundView, SeatView
from p2p_aios.sdk import Client
from p2p_aios.system.terminal import escape, join_lines
from p2p_aios.types.learning import TaskId
from p2p_aios.units import Address
from testnet.ensemble.logs import tail
from testnet.train.request import NewsListener, TrainingNews, note

VOIDED_MAX: Final = 2
"""After so many rounds in a row without a model, the next one would fail in the same way."""
CAUSE_LINES: Final = 500
"""A traceback can follow the cause in a contributor's log."""


@dataclass(slots=True)
class TrainingFollower:
    names: Mapping[Address, str]
    """What the user calls each contributor."""
    logs: Mapping[Address, Path]
    tell: NewsListener
    rounds: list[RoundView] = field(default_factory=list)
    """Those that are closed."""

    async def follow(self, client: Client, task: TaskId) -> None:
        """Return when the task has ended. Raises Invalid(`training_failed`) with the causes."""
        voided = 0
        async with closed_rounds(client, task) as closing:
            async for view in closing:
                self.rounds.append(view)
                self.tell(self._news_of(view))
                voided = 0 if view.score else voided + 1
                if voided == VOIDED_MAX:
                    break
        ending = ending_text(await client.task(task))
        if not self.rounds or self.rounds[-1].score is None:
            causes = self._causes(self.rounds[-1]) if self.rounds else [ending]
            raise Invalid("training_failed", f"the training cannot go on: {'; '.join(causes)}")
        if ending:
            self.tell(note(f"stopped: {ending}"))

    def _news_of(self, view: RoundView) -> TrainingNews:
        result = metrics_text(view.metrics) if view.score else "no new model"
        causes = () if view.score else self._causes(view)
        text = join_lines(f"round {view.round}: {result}", *(f"  {cause}" for cause in causes))
        seats = [
            {
                "contributor": self.names[seat.worker],
                "reason": seat.reason,
                "refusal": seat.refusal and refusal_text(seat.refusal),
            }
            for seat in view.seats
        ]
        figures = {"round": view.round, "metrics": metric_values(view.metrics), "code": view.code}
        return TrainingNews("round", text, {**figures, "seats": seats})

    def _causes(self, view: RoundView) -> list[str]:
        """Why a round has no model."""
        causes = [
            f"{escape(self.names[seat.worker])}: {cause}"
            for seat in view.seats
            if (cause := self._private_cause(seat) or _fault_of(seat))
        ]
        return causes or [REASONS.get(view.code or "", str(view.code))]

    def _private_cause(self, seat: SeatView) -> str | None:
        """What the chain is not told, because it depends on the rows. Here, they are the user's."""
        if seat.refusal != NEUTRAL:
            return None
        lines = [line for line in tail(self.logs[seat.worker], CAUSE_LINES) if LOGGED in line]
        return escape(lines[-1].partition(LOGGED)[2]) if lines else None


def _fault_of(seat: SeatView) -> str | None:
    if seat.refusal is not None:
        return refusal_text(seat.refusal)
    is_at_fault = seat.reason is not None and seat.reason.startswith("update_")
    return REASONS.get(str(seat.reason), seat.reason) if is_at_fault else None
