"""Learning tasks on chain (paper §4.1): submit, commit, reveal, inspect, seal and
attest. `learning_events` contains their events.

Models, updates and test shards are blobs. `compute` reads their content. Parameters and updates are
int32 with 24 fractional bits.
"""

from dataclasses import replace
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import FIRST_SCHEMA, Since, members_since, version_of
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.aggregation import Aggregation
from p2p_aios.types.contracts import Policies
from p2p_aios.types.datasets import DataUse
from p2p_aios.types.event import Code
from p2p_aios.types.fairness import FairnessTerms, Tallies
from p2p_aios.types.masking import Masking
from p2p_aios.types.model import ModelSpec, TrainingPlan, model_documents
from p2p_aios.types.privacy import BudgetStatement, Guarantee
from p2p_aios.types.protection import Protection
from p2p_aios.types.sites import RequestPurpose, TableName
from p2p_aios.units import FIXED_ONE, Address, Amount, Cid, Hash

TaskId = Hash
"""Id of the transaction that submitted the task."""
Round = Annotated[int, Range(0, 2**32)]
"""Number of a round within its task, from 0."""
BlockCount = Annotated[int, Range(1, 2**32)]
MOMENTUM_ONE: Final = FIXED_ONE
Momentum = Annotated[int, Range(0, MOMENTUM_ONE - 1)]
"""Share of a contributor's last update that is in its next one, in parts of MOMENTUM_ONE. It counts
only in consecutive rounds."""
Seats = Annotated[tuple[Address, ...], Size(0, 256)]
Amounts = Annotated[tuple[Amount, ...], Size(0, 256)]
ModelName = Annotated[str, Size(0, 64)]
"""Lower-case letters, digits, and `.`, `_` or `-` between them. Each account has its own names."""
ModelNumber = Annotated[int, Range(1, 2**64 - 1)]
"""Place of a model record among all of the chain, from 1."""
METRIC_ONE: Final = 10**6
UNSTATED: Final = -1
"""The `test_rows` of a task file that names its test shard by a CID. `sdk.inputs` counts them."""


@dataclass(frozen=True, slots=True)
class NamedContributor:
    address: Address
    rows: Annotated[int, Range(0, 2**32)] = 0
    """Its rows, as the submitter states them. Its updates count in proportion. 0 for all
    contributors of a task: they count by their bonds."""


@dataclass(frozen=True, slots=True)
class SubmitTask(Action, tag=32):
    """Submit a learning task. `budget` is held in escrow and paid out over its rounds."""

    model: ModelSpec
    base: Cid
    """Model from which the first round starts."""
    plan: TrainingPlan
    aggregation: Aggregation
    """How the accepted updates become the next model."""
    test_shard: Cid | None
    """Public rows on which every validator scores the aggregate. None if there are examiners."""
    test_rows: Annotated[int, Range(1, 1 << 22)]
    """Number of test rows in each round. The price of a round depends on it."""
    update_limit: Annotated[int, Range(1, 2**31 - 1)]
    """Largest absolute value in an update, with 24 fractional bits. Updates beyond it are
    refused."""
    rounds: Annotated[int, Range(1, 2**32)]
    seats: Annotated[int, Range(1, 256)]
    """Largest number of contributors in a round."""
    updates_min: Annotated[int, Range(1, 256)]
    """With fewer accepted updates, the round is void. Then each of them is paid as if there were
    this number."""
    commit_blocks: BlockCount
    """Length of the COMMIT window. It closes earlier if every seat has committed."""
    reveal_blocks: BlockCount
    attest_blocks: BlockCount
    """Length of each of the three windows of the panel: INSPECT, SEAL and ATTEST."""
    budget: Amount
    bond: Amount
    """Amount that each commit locks. It is lost if the update is not revealed or not accepted."""
    examiners: Annotated[tuple[Hash, ...], Size(0, 16)] = ()
    """Offers of secret test rows (`types.rows`), for a task without public ones."""
    momentum: Momentum = 0
    data: DataUse | None = None
    """Datasets on which the contributors train. Their terms must allow it, and their owners earn
    Pash for it."""
    name: Annotated[ModelName, Since(2)] = ""
    """Name of the task, and of the model that it leaves."""
    features: Annotated[Cid | None, Since(2)] = None
    """Document that says how tables become the inputs of the model (`compute.features`)."""
    protection: Annotated[Protection | None, Since(2)] = None
    """What all contributors apply. Only those who accept it get seats. None: each applies the least
    that it accepts."""
    contributors: Annotated[tuple[NamedContributor, ...], Size(0, 256), Since(2)] = ()
    """Only these get seats. Empty: every worker that takes part."""
    patience: Annotated[int, Range(0, 2**32), Since(2)] = 0
    """The task ends when so many rounds after the best one were not better. 0: never."""
    parent: Annotated[ModelNumber | None, Since(2)] = None
    """The model whose best or last weights are the base."""
    fairness: Annotated[FairnessTerms | None, Since(2)] = None
    """The sensitive columns, as its features name them. The panel counts the decisions in each of
    their groups."""
    policies: Annotated[Policies | None, Since(2)] = None
    """Contracts whose method `allow_task` must accept the task."""
    masking: Annotated[Masking | None, Since(2)] = None
    """With it, only the sums of groups of updates are seen."""
    guarantee: Annotated[Guarantee | None, Since(2)] = None
    """What all rounds together cost each contributor. The chain checks it against the noise of
    `protection`. In a masked task, that is the noise of a sum: see `types.shared_noise`."""
    purpose: Annotated[RequestPurpose, Since(3)] = ""
    """This and `table` are empty in the view of a task. Its transaction has them."""
    table: Annotated[TableName, Since(3)] = ""
    """If it names one, only sites that have described their tables get seats."""

    def named_sites(self) -> tuple[Address, ...]:
        return tuple(named.address for named in self.contributors)


@dataclass(frozen=True, slots=True)
class CancelTask(Action, tag=41, since=2):
    """End the sender's task, and get the rest of its escrow back.

    Once updates can be public, the current round goes on to its end and pays for them.
    """

    task: TaskId


@dataclass(frozen=True, slots=True)
class SeatRefusal:
    """Why a contributor does not train. It is public, so it must tell nothing about the rows."""

    code: Code
    detail: Annotated[str, Size(0, 240)]
    """The contributor's own words. Nobody checks them."""
    is_final: bool
    """Whether it wants no further seat in this task."""


@dataclass(frozen=True, slots=True)
class DeclineSeat(Action, tag=42, since=2):
    """Say that the sender will not commit in this round. So the round need not wait for it."""

    task: TaskId
    round: Round
    refusal: SeatRefusal


@dataclass(frozen=True, slots=True)
class DecideTask(Action, tag=180, since=3):
    """A site approves a task, rejects it, or withdraws from it. That counts from the next round."""

    task: TaskId
    refusal: SeatRefusal | None
    """None approves. After one that is not final, the site has yet to decide."""


@dataclass(frozen=True, slots=True)
class CommitUpdate(Action, tag=33):
    """Publish the hash of the sender's update, but not yet the update itself."""

    task: TaskId
    round: Round
    commitment: Hash
    """`update_commitment` of the fields below."""
    budget: Annotated[BudgetStatement | None, Since(2)] = None
    """With this update."""


@dataclass(frozen=True, slots=True)
class RevealUpdate(Action, tag=34):
    """Publish the CID of the committed update. Nodes then fetch its blob."""

    task: TaskId
    round: Round
    update: Cid
    salt: Hash
    """In a masked round: any value. Nobody can copy a masked update, so nothing has fixed it."""
    budget: Annotated[BudgetStatement | None, Since(3)] = None
    """With this update. Only a masked round of version 3 reads it."""


class Verdict(IntEnum):
    """A panel member's result for one revealed update: accepted, or the reason for the refusal."""

    ACCEPTED = 0
    UNAVAILABLE = 1
    """The blob could not be fetched before the deadline."""
    MALFORMED = 2
    """The blob is not an update."""
    MISSHAPEN = 3
    """The number of parameters differs from that of the model."""
    NON_FINITE = 4
    """NaN or infinity."""
    OUT_OF_RANGE = 5
    """A component beyond the task's update_limit."""
    OVERSIZED = 6
    """The blob is larger than any update of this model."""
    DUPLICATE = 7
    """The blob is equal to the update of an earlier seat."""


@dataclass(frozen=True, slots=True)
class Score:
    """Exact result of a model on the test shard."""

    loss: Annotated[int, Range(0, 2**63 - 1)]
    """Sum over the rows, with 24 fractional bits."""
    correct: Annotated[int, Range(0, 2**32)]
    """0 for a regression."""
    rows: Annotated[int, Range(0, 2**32)]


@dataclass(frozen=True, slots=True)
class Metric:
    """A figure of a model on the test rows, such as `accuracy`, `auc`, `f1`, `rmse` or `r2`."""

    name: Annotated[str, Size(1, 16)]
    value: Annotated[int, Range(-(2**62), 2**62)]
    """In units of 1 / METRIC_ONE."""


ModelMetrics = Annotated[tuple[Metric, ...], Size(0, 8)]
UNFIT: Final = Score(0, 0, 0)
"""Means that no model can be scored: the base model or the test shard does not fit the task's
model, or cannot be fetched. Then the task ends. A real score has at least one row, so it is never
equal to this one."""
Impact = Annotated[int, Range(-(2**62), 2**62)]
"""By how much an update reduced the mean loss of the model, with 32 fractional bits. It
is negative if the update made the model worse."""


@members_since(2, "SUM_HIDDEN", "SUM_GARBAGE")
class Reason(IntEnum):
    """Why an accepted update was paid, or not."""

    EARNED = 0
    """The model became better by it."""
    HARMFUL = 1
    """Without it, the model would be better."""
    NO_CHANGE = 2
    """Nothing of it is in the model. It was zero, the aggregation left it out, or screening did
    for a harm within the noise margin."""
    REPEATS_EARLIER_WORK = 3
    """It can be made from published updates and models, without any data."""
    MODEL_NOT_BETTER = 4
    """The new model is not better than the best earlier one. So nobody earned anything."""
    NO_GAIN = 5
    """It neither helped nor harmed."""
    LEFT_OUT = 6
    """It harmed the model, so the panel has combined the updates without it."""
    SUM_HIDDEN = 7
    """Too few members of its group have stayed, so their sum was never seen."""
    SUM_GARBAGE = 8
    """The sum of its group was garbage, and was left out. Nobody knows who has caused that."""

    @property
    def code(self) -> str:
        return self.name.lower()


@dataclass(frozen=True, slots=True)
class RoundResult:
    """What a panel member calculates for a round.

    If the score is UNFIT, the aggregate is the base, and there are no impacts.
    """

    aggregate: Cid
    """Model after the round."""
    score: Score
    impacts: Annotated[tuple[Impact, ...], Size(0, 256)]
    """One for each accepted update, in the order of the seats."""
    reference: Annotated[int, Range(0, 2**62)]
    """Sum of positive impacts that earns the whole budget of a round."""
    reasons: Annotated[tuple[Reason, ...], Size(0, 256)] = ()
    """One for each impact."""
    metrics: Annotated[ModelMetrics, Since(2)] = ()
    """Of the model after the round."""
    tallies: Annotated[Tallies, Since(2)] = ()
    """Its decisions in the groups of `SubmitTask.fairness`. f_ideal is the label."""


@dataclass(frozen=True, slots=True)
class InspectUpdates(Action, tag=36):
    """A panel member's verdicts for the revealed updates. They decide which updates the panel uses.

    Without this step, an update that only some members can fetch would lead to different results.
    """

    task: TaskId
    round: Round
    verdicts: Annotated[tuple[Verdict, ...], Size(1, 256 + 16)]
    """One for each revealed update, in the order of the seats, and then one for each revealed slice
    of test rows."""


@dataclass(frozen=True, slots=True)
class SealResult(Action, tag=37):
    """Publish the hash of the sender's result, but not yet the result itself.

    So no panel member can copy the result of another one.
    """

    task: TaskId
    round: Round
    seal: Hash
    """`result_seal` of the fields of `AttestRound`."""


@dataclass(frozen=True, slots=True)
class AttestRound(Action, tag=35):
    """Publish the sender's result. Equal ones of more than 2/3 of the weight settle the round."""

    task: TaskId
    round: Round
    result: RoundResult
    salt: Hash
    """That of the seal. Any value if the sender has not sealed a result."""


def task_documents(task: SubmitTask) -> tuple[Cid, ...]:
    """Blobs that contributors and the panel need, besides models, updates and test rows."""
    features = () if task.features is None else (task.features,)
    return (*model_documents(task.model), *features)


def as_recorded(task: SubmitTask) -> SubmitTask:
    """The task as its record has it. A contributor of schema 2 stops at a newer record."""
    return replace(task, purpose="", table="")


def check_protection_chosen(task: SubmitTask) -> None:
    """Refuse a new task whose submitter has chosen no protection. It is no rule of the chain.

    Raises Invalid(`protection_malformed`).
    """
    if task.protection is None and task.masking is None:
        raise Invalid(
            "protection_malformed",
            "the task states no protection, and updates can reveal the rows behind them. At the "
            'top of its file, write protection = "epsilon=8" for a guarantee, or else "default" or '
            '"none", which contributors accept only if their owners have agreed',
        )


def is_plain_training(task: SubmitTask) -> bool:
    """Whether contributors train for the task as under version 1 of `learning`."""
    is_old = max(version_of(task.model), version_of(task.plan)) == FIRST_SCHEMA
    additions = (task.features, task.protection, task.masking, task.table)
    return is_old and additions == (None, None, None, "")


def refusal_code(verdict: Verdict) -> str:
    """Code of a refused update, in events and errors."""
    return f"update_{verdict.name.lower()}"


def update_commitment(
    chain_id: Hash, task: TaskId, round: Round, worker: Address, base: Cid, update: Cid, salt: Hash
) -> Hash:
    """H(chain ‖ task ‖ round ‖ address ‖ base root ‖ CID ‖ salt).

    It fixes the update without showing it, and is valid only for this worker and round.
    """
    where = task + round.to_bytes(8, "big") + worker
    return signing_digest("update-commitment", chain_id, where + base + update + salt)


def result_seal(
    chain_id: Hash, task: TaskId, round: Round, validator: Address, result: RoundResult, salt: Hash
) -> Hash:
    """It fixes the result without showing it, and is valid only for this validator and round."""
    where = task + round.to_bytes(8, "big") + validator
    return signing_digest("result-seal", chain_id, where + schema.encode(result) + salt)
