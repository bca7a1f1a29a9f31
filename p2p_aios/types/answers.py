"""What an agent signs for each answer (paper §5.5), and how a false one is disputed."""

from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.activation import Version
from p2p_aios.types.agents import AgentModel, AgentNumber
from p2p_aios.types.event import Event, Payment
from p2p_aios.types.gateway import WorkAnswer, WorkRequest
from p2p_aios.types.learning import METRIC_ONE, ModelName, ModelNumber, TaskId
from p2p_aios.types.model import ModelSpec, Objective, model_documents, pretrained_of
from p2p_aios.types.pretrained import AllowedBases, EmbeddingRule, PretrainedBase
from p2p_aios.types.workload import BYTE_WORK, TRANSFORMER_SPEED, evaluation_work, update_bytes_max
from p2p_aios.units import Address, Amount, Cid, Hash, Height, Signature

ANSWER_VERSION: Final = 5
"""Of all that leads from an input to its output: `compute.answers`. The exact pass has its own."""
_VERSIONS: Final = Range(1, ANSWER_VERSION, since=((3, 4), (4, 5), (5, 6)))
INPUT_BYTES_MAX: Final = 32 << 10
LONG_INPUT_BYTES_MAX: Final = 60 << 10
"""From version 2 on. With its claim, an input must fit the transaction that disputes it."""
EMBEDDED_TOKENS_MAX: Final = 512
CHAT_TOKENS_MAX: Final = 2048
LONG_CHAT_TOKENS_MAX: Final = 8192
"""Of a prompt and its answer together, in version 1 and in later ones."""
NO_CHAIN: Final = Hash(bytes(32))
"""Stands for the chain in the receipts of a pretrained model."""
REASONED_FEATURES_MAX: Final = 256
"""The reasons of a decision take one more row for each feature."""
BROUGHT_WORK_MAX: Final = 1 << 39
"""The highest ceiling of a brought model, in multiplications of a large product."""
EncodedInput = Annotated[bytes, Size(1, INPUT_BYTES_MAX)]
"""Canonical JSON (RFC 8785)."""
InputRest = Annotated[bytes, Size(0, LONG_INPUT_BYTES_MAX - INPUT_BYTES_MAX)]
"""The end of an input that is too long for an `EncodedInput`, whose size was released."""
DisputeId = Hash
"""Id of the transaction that opened the dispute."""


@members_since(4, "RERANK")
@members_since(3, "COMPLETE")
class Skill(IntEnum):
    """What is asked of a model."""

    DECIDE = 1
    CLASSIFY = 2
    EMBED = 3
    CHAT = 4
    RECOMMEND = 5
    COMPLETE = 6
    RERANK = 7


@dataclass(frozen=True, slots=True)
class ModelQuestion:
    """With a model, it determines the output."""

    skill: Skill
    input: EncodedInput
    """An engine takes a longer one whole. Encoded, its end is an `InputRest` beside this."""
    seed: Annotated[int, Range(0, 2**53 - 1)] = 0
    threshold: Annotated[int, Range(0, METRIC_ONE)] = 0
    """In millionths. With a lower probability, the agent abstains."""
    version: Annotated[int, _VERSIONS, Since(3)] = 1
    """Of the rules by which it is answered."""
    embedding: Annotated[EmbeddingRule | None, Since(3)] = None
    """None: the mean of at most `EMBEDDED_TOKENS_MAX` tokens, with length 1."""


@dataclass(frozen=True, slots=True)
class AnswerClaim:
    """An agent says: these weights give this output for this input."""

    version: Annotated[int, Range(1, 1)]
    """Always 1: `rules` has taken its place."""
    name: ModelName
    """Under which the agent was asked."""
    agent: AgentNumber | None
    """None if it is not registered. Then it has no bond."""
    model: ModelNumber | None
    """None if its task has left no record."""
    task: TaskId | None
    """None if it was imported."""
    weights: Cid
    features: Cid
    skill: Skill
    seed: Annotated[int, Range(0, 2**53 - 1)]
    threshold: Annotated[int, Range(0, METRIC_ONE)]
    input: Hash
    output: Hash
    """Both are hashes of canonical JSON."""
    height: Height
    """The last block at which the agent has seen that this is its model."""
    is_ai_generated: bool
    rules: Annotated[int, _VERSIONS, Since(3)] = 1
    """The version by which it was answered."""
    embedding: Annotated[EmbeddingRule | None, Since(3)] = None
    base: Annotated[PretrainedBase | None, Since(3)] = None
    """A model that is not fine-tuned. Then `weights` and `features` are the CID of its id."""
    arithmetic: Annotated[int, Range(1, 255), Since(4)] = 1
    """The version of the exact pass, only for `base`: a trained model has it in its recipe."""
    steps: Annotated[Hash | None, Since(4)] = None
    """Of the canonical JSON of the steps before this one, if the agent has used tools itself."""

    def digest(self, chain_id: Hash) -> Hash:
        return signing_digest("answer", chain_id, schema.encode(self))

    def question(self, input: bytes) -> ModelQuestion:
        return ModelQuestion(
            self.skill, input, self.seed, self.threshold, self.rules, self.embedding
        )


@dataclass(frozen=True, slots=True)
class DisputeAnswer(Action, tag=152, since=2):
    """Pay the committee to calculate an answer again. The input becomes public."""

    claim: AnswerClaim
    signature: Signature
    input: EncodedInput
    rest: Annotated[InputRest, Since(3)] = b""
    """What follows the first 32 KiB of the input."""


@dataclass(frozen=True, slots=True)
class AnswerFinding:
    """What a validator has calculated."""

    output: Hash | None
    """None if the model refuses the input."""


@dataclass(frozen=True, slots=True)
class SealDispute(Action, tag=153, since=2):
    """Publish the hash of the sender's finding, but not yet the finding itself."""

    dispute: DisputeId
    seal: Hash
    """`ledger.jury.answer_seal` of the fields of `ReportDispute`."""


@dataclass(frozen=True, slots=True)
class ReportDispute(Action, tag=154, since=2):
    """Publish the sender's finding. Equal ones of more than 2/3 of the weight are the verdict."""

    dispute: DisputeId
    finding: AnswerFinding
    salt: Hash


class DisputeStatus(IntEnum):
    OPEN = 1
    UPHELD = 2
    """The answer was false."""
    DISMISSED = 3
    EXPIRED = 4
    """The validators have not agreed in time."""


@dataclass(frozen=True, slots=True)
class DisputeOpened(Event, tag=150, since=2):
    dispute: DisputeId
    agent: AgentNumber
    challenger: Address
    price: Amount
    """It goes to the reserve."""

    def payments(self) -> Iterable[Payment]:
        return ((self.challenger, -self.price),)


@dataclass(frozen=True, slots=True)
class DisputeEnded(Event, tag=151, since=2):
    dispute: DisputeId
    agent: AgentNumber
    status: DisputeStatus
    challenger: Address
    reward: Amount
    """Half of the bond that the agent has lost. The other half goes to the reserve."""

    def payments(self) -> Iterable[Payment]:
        return ((self.challenger, self.reward),) if self.reward else ()


@dataclass(frozen=True, slots=True)
class RepeatAnswer(WorkRequest, tag=64):
    """Calculate the finding of a dispute. Inputs: `blobs`. Answer: `AnswerRepeated`."""

    question: ModelQuestion
    model: ModelSpec
    weights: Cid
    features: Cid | None
    bases: AllowedBases
    learning: Annotated[Version, Since(3)] = 2
    """The version of that chapter which the chain follows. It decides which features are read."""
    rest: Annotated[InputRest, Since(3)] = b""

    @property
    def blobs(self) -> tuple[Cid, ...]:
        named = (self.weights, self.features, *model_documents(self.model))
        return tuple(dict.fromkeys(filter(None, named)))


@dataclass(frozen=True, slots=True)
class RepeatBrought(WorkRequest, tag=65):
    """As `RepeatAnswer`, for a model that an agent has brought. Inputs: its blobs."""

    model: AgentModel
    question: ModelQuestion | None
    """None in a trial. Then the finding is the id of the model, if that loads."""
    rest: InputRest = b""


@dataclass(frozen=True, slots=True)
class AnswerRepeated(WorkAnswer, tag=64):
    finding: AnswerFinding


def answer_work(model: ModelSpec | AgentModel, question: ModelQuestion | None = None) -> int:
    """Most work of a validator for one answer, in multiplications. By default, in version 1."""
    if isinstance(model, AgentModel):
        reading = BYTE_WORK * ((model.spec.brought_mib << 20) + LONG_INPUT_BYTES_MAX)
        return BROUGHT_WORK_MAX // TRANSFORMER_SPEED + reading
    is_long, rule = question and question.version > 1, question and question.embedding
    if (base := pretrained_of(model)) is None:
        work = evaluation_work(model, 1 + min(model.layers[0], REASONED_FEATURES_MAX))
    else:
        is_chat = model.objective is Objective.CHAT
        tokens = CHAT_TOKENS_MAX if is_chat else max(EMBEDDED_TOKENS_MAX, model.layers[0])
        # Twice, because attention over so many tokens costs about as much as the weights.
        if is_chat and is_long:
            tokens = 2 * LONG_CHAT_TOKENS_MAX
        elif rule and rule.tokens > tokens:
            tokens = 2 * min(rule.tokens, LONG_CHAT_TOKENS_MAX)
        work = tokens * base.parameters // TRANSFORMER_SPEED
    size = LONG_INPUT_BYTES_MAX if is_long else INPUT_BYTES_MAX
    return work + BYTE_WORK * (update_bytes_max(model) + size)
