"""Jobs that a node orders and pays for its clients: `job.run`, `job.results` and `job.cancel`.

The RPC process passes these calls to its child, the job service (`compute.service`). The child
reads a `JobSettings`, writes an empty frame when it is ready, and then answers each `JobCall`.

Each job has a folder, whose name is its id. It gets the file `ENDED` at the end of the job, and is
removed `KEPT_DAYS` later.
"""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Annotated, Final, NewType

from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.versions import members_since
from p2p_aios.types.batch_api import BatchApiCall, BatchApiReply, SpendingKeys
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.types.views import Natural
from p2p_aios.units import Amount, Cid, Hash

INLINE_ROWS_MAX: Final = 10_000
PAGE_ROWS_MAX: Final = 1000
WAIT_MS_MAX: Final = 25_000
NOTES_MAX: Final = 16
SENTENCE_CHARACTERS_MAX: Final = 1024
JOB_FRAME_BYTES_MAX: Final = 16 << 20
KEPT_DAYS: Final = 7
INPUT: Final = "input"
OUTPUT: Final = "output.jsonl"
JOB_FILES: Final = (INPUT, OUTPUT, f"{OUTPUT}.job.json")
"""What `aios verify job` needs, and `GET /job/{id}/{file}` serves."""
MODEL: Final = "model"
MODEL_ARCHIVE: Final = f"{MODEL}.zip"
"""The folder `MODEL` of a training. It is served, too."""
ENDED: Final = "ended"
JOBS_LOCK: Final = "jobs.lock"
"""Beside the folders of the jobs. The service holds it while it lives."""
JOBS_STOPPED: Final = "stopped"
"""Beside them too. It tells the next service that the last one did not crash."""

JsonValue = NewType("JsonValue", Annotated[str, Size(1, 8 << 20)])
"""In JSON it is any value. Here it is the text of that value."""
JSON_NULL: Final = JsonValue("null")
JobText = Annotated[str, Size(0, 4 * SENTENCE_CHARACTERS_MAX)]
JobNotes = Annotated[tuple[JobText, ...], Size(0, NOTES_MAX)]


@members_since(4, "RERANK")
class NodeJobTask(IntEnum):
    """The tasks of batches, and training."""

    EMBED = 1
    PREDICT = 2
    CHAT = 3
    TRAIN = 4
    RERANK = 5


@dataclass(frozen=True, slots=True)
class RunRows:
    task: NodeJobTask
    model: Annotated[str, Size(0, 1024)] = ""
    """One of the node's `jobs.models`, the name or number of a model on the chain, or the id of a
    job that has trained one. Only `train` takes none."""
    rows: Annotated[tuple[JsonValue, ...], Size(1, INLINE_ROWS_MAX)] | None = None
    """Texts to embed, prompts or bodies of chats, or objects with the columns of a table."""
    file: Cid | None = None
    """In place of `rows`: CSV, JSON Lines or Parquet, uploaded with `PUT /blob`."""
    text: Annotated[str, Size(0, 256)] = ""
    """The column with the texts. By default the only one, or `text`; for `rerank`, `document`."""
    request_id: Annotated[str, Size(1, 256)] | None = None
    """A name of your choice. The same call with it returns the same job, and pays once."""
    options: JsonValue = JSON_NULL
    """For `train`: an object with options of `aios job run train`, such as `label` and `base`."""


@dataclass(frozen=True, slots=True)
class JobTicket:
    id: Hash
    """Names a job of `job.run` at this node."""


@dataclass(frozen=True, slots=True)
class GetJobResults:
    id: Hash
    timeout_ms: Annotated[int, Range(0, WAIT_MS_MAX)] = 0
    """How long to wait for the end of the job, at most 25,000."""
    offset: Natural = 0
    """Number of rows to skip: `next` of the previous page."""
    limit: Annotated[int, Range(0, PAGE_ROWS_MAX)] = PAGE_ROWS_MAX
    """Most rows of the page. A page also ends after 2 MiB."""


class NodeJobState(IntEnum):
    PREPARING = 1
    """It waits for its turn or its model, or its rows are read. Nothing is ordered yet."""
    RUNNING = 2
    CANCELLING = 3
    DONE = 4
    CANCELLED = 5
    FAILED = 6

    @property
    def is_open(self) -> bool:
        return self < NodeJobState.DONE


@dataclass(frozen=True, slots=True)
class JobFault:
    kind: Annotated[str, Size(1, 16)]
    code: Annotated[str, Size(1, 64)]
    message: JobText


@dataclass(frozen=True, slots=True)
class JobProgress:
    done: Natural
    """Rows that have a result or an error. Of a training: parts that have passed."""
    total: Natural
    """0 until the rows are read."""


@dataclass(frozen=True, slots=True)
class JobTrial:
    """One trial of a training."""

    id: Hash
    """On the chain, for `training.get`."""
    step: Natural = 0
    """Steps in its passed parts."""
    loss: JsonValue = JSON_NULL
    """A number: the loss at the end of these. Null before the first."""
    validation_loss: JsonValue = JSON_NULL
    """A number, only for the trial whose model is kept, when the job is done."""


JobTrials = Annotated[tuple[JobTrial, ...], Size(0, 256)]


@dataclass(frozen=True, slots=True)
class JobResults:
    id: Hash
    state: NodeJobState
    progress: JobProgress
    cost: Amount
    """Payments and fees. Until the job ends, it is what the node has set aside for them."""
    error: JobFault | None
    """Why the job has failed. A bad row has its own `error` instead."""
    notes: JobNotes
    """Warnings about the input and the workers."""
    rows: Annotated[tuple[JsonValue, ...], Size(0, PAGE_ROWS_MAX)] = ()
    """One for each row of the input, in order. Empty unless the state is `done`."""
    next: Natural | None = None
    """The `offset` of the next page, if there is one."""
    trials: JobTrials = ()
    """A training has these in place of rows."""


JobQuestion = Annotated[
    RunRows | GetJobResults | JobTicket | BatchApiCall,
    Variants({1: RunRows, 2: GetJobResults, 3: JobTicket, 4: BatchApiCall}),
]
"""A ticket alone cancels its job."""
JobAnswer = Annotated[
    JobTicket | JobResults | JobFault | BatchApiReply,
    Variants({1: JobTicket, 2: JobResults, 3: JobFault, 4: BatchApiReply}),
]


@dataclass(frozen=True, slots=True)
class JobCall:
    number: Natural
    question: JobQuestion


@dataclass(frozen=True, slots=True)
class JobReply:
    number: Natural
    answer: JobAnswer


@dataclass(frozen=True, slots=True)
class JobSettings:
    """`[jobs]` of the node's configuration, and how the job service reaches the node."""

    folder: JobText
    key_file: JobText
    passphrase_file: JobText | None
    limit: Amount
    models: AllowedBases
    url: JobText
    token: JobText = field(repr=False)
    log_level: JobText = "INFO"
    log_format: JobText = "text"
    api_keys: SpendingKeys = ()
