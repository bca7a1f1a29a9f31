"""The duties of the four honest validators: they inspect updates, judge rounds and audit jobs.

There are no models here, because the ledger never sees them. It sees only what the panel says about
updates. So this panel gives the impacts that a real one gives for the same behaviour:
`compute.valuation` explains them, and `aios attack` measures them.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.learning.records import TASKS
from p2p_aios.types.action import Action
from p2p_aios.types.audit import AuditOpened, ReportOutput, ReportsOpened, SealOutput, output_seal
from p2p_aios.types.event import Event
from p2p_aios.types.learning import (
    AttestRound,
    InspectUpdates,
    Reason,
    RoundResult,
    Score,
    SealResult,
    TaskId,
    Verdict,
    result_seal,
)
from p2p_aios.types.learning_events import AttestOpened, InspectOpened, SealOpened
from p2p_aios.units import ZERO_HASH, Address
from testnet.lab.economy.market import Market
from testnet.lab.economy.owner import Owner, SentActions, right_output
from testnet.lab.economy.strategies import Training

FULL_IMPACT: Final = 1000
"""Impact of an update from new data."""
LITTLE_IMPACT: Final = 10
"""Impact of an honest update if the submitter's own workers know the secret labels."""


class Panel:
    """All validators get the same results, so each of them sends the same answers."""

    def __init__(self, market: Market, owners: Mapping[Address, Owner]) -> None:
        self._market = market
        self._owners = owners
        self._results: dict[tuple[TaskId, int], RoundResult] = {}

    def answer(self, event: Event) -> SentActions:
        for validator in self._market.validators:
            for action in self._duties(event, validator):
                yield validator, action

    def _duties(self, event: Event, validator: Address) -> Iterator[Action]:
        match event:
            case AuditOpened(job=job):
                chain_id, output = self._market.chain_id, right_output(job)
                seal = output_seal(chain_id, job, validator, output, ZERO_HASH, ZERO_HASH)
                yield SealOutput(job, seal)
            case ReportsOpened(job=job):
                yield ReportOutput(job, right_output(job), ZERO_HASH, ZERO_HASH)
            case InspectOpened(task=task, round=number, updates=updates):
                yield InspectUpdates(task, number, (Verdict.ACCEPTED,) * len(updates))
            case SealOpened(task=task, round=number, contributors=contributors):
                submitter = self._market.state.require(TASKS, task).submitter
                result = judge_updates(contributors, self._owners, submitter)
                self._results[task, number] = result
                place = (self._market.chain_id, task, number, validator)
                yield SealResult(task, number, result_seal(*place, result, ZERO_HASH))
            case AttestOpened(task=task, round=number):
                yield AttestRound(task, number, self._results[task, number], ZERO_HASH)


def judge_updates(
    contributors: Sequence[Address], owners: Mapping[Address, Owner], submitter: Address
) -> RoundResult:
    """The result of a round. submitter: that of the task.

    Updates from the same data share its impact. So an owner has one share for all its identities.
    """
    is_rigged = submitter in owners
    seats = Counter(owners[worker] for worker in contributors)

    def impact_of(owner: Owner) -> int:
        if is_rigged:
            return FULL_IMPACT // seats[owner] if submitter in owner.identities else LITTLE_IMPACT
        return FULL_IMPACT // seats[owner] if owner.strategy.training is Training.OWN else 0

    impacts = tuple(impact_of(owners[worker]) for worker in contributors)
    reasons = tuple(Reason.EARNED if impact else Reason.NO_GAIN for impact in impacts)
    reference = FULL_IMPACT * (1 if is_rigged else len(seats))
    return RoundResult(cid_of(b"model"), Score(1, 1, 1), impacts, reference, reasons)
