"""Batch inference (paper §5.1). A file is divided into parts, and each part is one BATCH job.

Here are the limits of all parts, and their forms of AIOS 0.13. New code uses `types.engines`.
"""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.model import ModelSpec, model_documents, pretrained_of
from p2p_aios.types.pretrained import EmbeddingRule, PretrainedBase
from p2p_aios.units import Address, Cid, Hash

PART_ROWS_MAX: Final = 1 << 14
PART_BYTES_MAX: Final = 8 << 20
"""Of the rows of a part, and of its output."""
AVOIDED_MAX: Final = 16
AUDITED_ONE_ROW_OF: Final = 64
FIRST_ANSWERS: Final = 2
"""The version of answers with which batches began."""
NEWEST_ANSWERS: Final = 3
"""It brings chats with a schema or tools, pretrained classifiers, and rerankers. A part of a
later version names an engine."""


@members_since(4, "RERANK")
class BatchTask(IntEnum):
    EMBED = 1
    PREDICT = 2
    CHAT = 3
    RERANK = 5
    """The numbers are those of `NodeJobTask`, where 4 is a training."""


OTHER_TASK: Final = BatchTask.PREDICT
"""In a released field, it stands for a task that has no number."""


@dataclass(frozen=True, slots=True)
class TrainedWeights:
    """A model that AIOS has trained or imported."""

    spec: ModelSpec
    weights: Cid
    features: Cid


@dataclass(frozen=True, slots=True)
class BatchModel:
    """With a row, it determines the output. It has either `pretrained` or `trained`."""

    task: BatchTask
    pretrained: PretrainedBase | None = None
    trained: TrainedWeights | None = None
    embedding: EmbeddingRule | None = None
    """Only for EMBED, which needs it."""
    arithmetic: Annotated[int, Range(1, 255), Since(4)] = 1
    """The version of the exact pass, which its worker needs. For `trained`, that of the recipe."""
    answers: Annotated[int, Range(FIRST_ANSWERS, 255), Since(4)] = FIRST_ANSWERS
    """The version of answers by which its rows are read, answered and refused."""

    @property
    def worker_arithmetic(self) -> int:
        """What its worker must have stated. Version 3 of answers came with version 2 of the pass,
        so it needs such a worker even for a model that was fine-tuned in version 1."""
        return self.arithmetic if self.answers == FIRST_ANSWERS else max(2, self.arithmetic)

    @property
    def uses_head(self) -> bool:
        """Whether it runs a pretrained classifier or reranker."""
        return self.trained is None and self.task in (BatchTask.PREDICT, BatchTask.RERANK)

    @property
    def base(self) -> PretrainedBase | None:
        """What workers and validators must accept."""
        return self.pretrained if self.trained is None else pretrained_of(self.trained.spec)

    @property
    def blobs(self) -> tuple[Cid, ...]:
        own = self.trained
        return () if own is None else (own.weights, own.features, *model_documents(own.spec))


@dataclass(frozen=True, slots=True)
class BatchArguments:
    """Arguments of BATCH; inputs: (rows, *model.blobs), output: a result for each row, units: rows.

    `compute.batch.parts` has the formats.
    """

    model: BatchModel
    rows: Annotated[int, Range(1, PART_ROWS_MAX)]
    batch: Hash
    """The same for all parts of a file. The submitter chooses it."""
    part: Annotated[int, Range(0, 2**32)]
    avoided: Annotated[tuple[Address, ...], Size(0, AVOIDED_MAX)] = ()
    """Workers that shall not get this part."""


def audited_rows(rows: int) -> int:
    """How many rows of a part the validators repeat."""
    return -(-rows // AUDITED_ONE_ROW_OF)
