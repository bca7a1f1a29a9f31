"""Jobs that a node orders and pays for its clients: `job.run` and the methods around it.

The RPC process passes these calls to its child, the job service (`compute.service`). The child
reads a `JobSettings`, writes an empty frame when it is ready, and then answers each `JobCall`.

Each job has a folder, whose name is its id. It gets the file `ENDED` at the end of the job, and is
removed `KEPT_DAYS` later. An upload has a folder too, and is kept while the `INPUT` of a job is a
link to it, or for `UNUSED_DAYS`.
"""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Annotated, Final, NewType

from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.types.batch_api import BatchApiCall, BatchApiReply, SpendingKeys
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.types.views import Natural
from p2p_aios.units import Amount, Cid, Hash

INLINE_ROWS_MAX: Final = 10_000
PAGE_ROWS_MAX: Final = 1000
WAIT_MS_MAX: Final = 25_000
PAGE_JOBS_MAX: Final = 100
MISSING_RANGES_MAX: Final = 1000
NOTES_MAX: Final = 16
SENTENCE_CHARACTERS_MAX: Final = 1024
JOB_FRAME_BYTES_MAX: Final = 16 << 20
KEPT_DAYS: Final = 7
UNUSED_DAYS: Final = 1
FILE_MIB: Final = 4 << 10
DISK_MIB: Final = 64 << 10
"""These two are the defaults of `[jobs]`."""
UPLOAD_PREFIX: Final = "upload-"
"""The folder of an upload is named by this and the bytes of its CID."""
DRAFT_PREFIX: Final = "draft-"
"""Of the folder of a file that is arriving."""
INPUT: Final = "input"
OUTPUT: Final = "output.jsonl"
JOB_FILES: Final = (INPUT, OUTPUT, f"{OUTPUT}.job.json")
"""What `aios verify job` needs, and `GET /job/{id}/{file}` serves."""
PARTIAL_OUTPUT: Final = "output.partial.jsonl"
"""In place of `OUTPUT`, if the job was cancelled or has failed. It is served, too."""
PLACE: Final = "place"
"""The `JobPlace` of a job whose id cannot be guessed."""
MODEL: Final = "model"
MODEL_ARCHIVE: Final = f"{MODEL}.zip"
"""The folder `MODEL` of a training. It is served, too."""
ENDED: Final = "ended"
JOBS_BOOK: Final = "jobs.sqlite"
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
    """In place of `rows`: CSV, JSON Lines or Parquet, from `PUT /job/file` or `PUT /blob`."""
    text: Annotated[str, Size(0, 256)] = ""
    """The column with the texts. By default the only one, or `text`; for `rerank`, `document`."""
    request_id: Annotated[str, Size(1, 256)] | None = None
    """A name of your choice. The same call with it returns the same job, and pays once."""
    options: JsonValue = JSON_NULL
    """For `train`: an object with options of `aios job run train`, such as `label` and `base`."""
    max_cost: Annotated[Amount | None, Since(5)] = None
    """The most that the job may cost, with its fees and all that it repeats."""
    confidential: Annotated[JsonValue, Since(5)] = JSON_NULL
    """Whether the job is encrypted for its workers: true, false for a public job, or null for the
    node's default, which is true unless its operator has changed it. In place of true, an object
    with any of `workers`, `check`, `twice` and `dispute`."""

    def is_confidential(self, by_default: bool) -> bool:
        """Apply the node's default if the call does not say."""
        return by_default if self.confidential == JSON_NULL else self.confidential != "false"


@dataclass(frozen=True, slots=True)
class QuoteRows:
    job: RunRows


@dataclass(frozen=True, slots=True)
class ListNodeJobs:
    before: Hash | None = None
    """`next` of the previous page."""
    limit: Annotated[int, Range(1, PAGE_JOBS_MAX)] = PAGE_JOBS_MAX
    is_open: bool | None = None
    """Only the jobs that have not ended, or only the others."""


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
    phase: Annotated[JobText, Since(5)] = ""
    """What an open job does now, such as `reading the input`. The words may change."""
    percent: Annotated[Natural | None, Since(5)] = None
    """Of this phase, if that is known."""
    left_s: Annotated[Natural | None, Since(5)] = None
    """Estimated seconds until this phase ends."""


@dataclass(frozen=True, slots=True)
class JobQuote:
    """The price of a job, before its first order."""

    cost: Amount
    """`payment` and `fees` together."""
    payment: Amount
    fees: Amount
    parts: Natural
    workers: Natural
    """Those that can take its parts now."""
    is_private: bool
    """Whether only members can read the network, and thus the rows of a public job."""
    rows: Natural | None = None
    """Null for a training, as are the next two."""
    bad_rows: Natural | None = None
    """Those that are not sent, and cost nothing."""
    upload_bytes: Natural | None = None
    confidential: bool = False
    readers: JobNotes = ()
    """Sentences that say who can read what."""


@dataclass(frozen=True, slots=True)
class QuotedJob:
    quote: JobQuote | None
    """Null while the model and the rows are read. Repeat the same call until it is there."""
    progress: JobProgress
    notes: JobNotes


@dataclass(frozen=True, slots=True)
class RowRange:
    """Rows of the input, counted from 1. Both ends belong to it."""

    first: Natural
    last: Natural


RowRanges = Annotated[tuple[RowRange, ...], Size(0, MISSING_RANGES_MAX)]


@dataclass(frozen=True, slots=True)
class JobTrial:
    """One trial of a training."""

    id: Hash
    """On the chain, for `training.get`. Of a confidential one, the batch that its parts name."""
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
    """Who can read the rows, and then warnings about the input and the workers."""
    rows: Annotated[tuple[JsonValue, ...], Size(0, PAGE_ROWS_MAX)] = ()
    """One for each row of the input, in order, when the job is `done`. Also when it is
    `cancelled` or `failed` after a finished part: the other rows have the error `row_missing`."""
    next: Natural | None = None
    """The `offset` of the next page, if there is one."""
    trials: JobTrials = ()
    """A training has these in place of rows."""
    task: Annotated[NodeJobTask | None, Since(5)] = None
    model: Annotated[JobText, Since(5)] = ""
    """As `job.run` takes it. Of a training: its base, if it has one."""
    created_s: Annotated[Natural | None, Since(5)] = None
    """Seconds since 1970. Null for a job that AIOS 0.13.1 has taken."""
    batch: Annotated[Hash | None, Since(5)] = None
    """A part of its batch, for `batch.get`. Null before the first order, and for a training."""
    quote: Annotated[JobQuote | None, Since(5)] = None
    """Null until the rows are read."""
    missing_rows: Annotated[Natural, Since(5)] = 0
    """Rows that a cancelled or failed job has read, but not finished."""
    missing: Annotated[RowRanges, Since(5)] = ()
    """The first 1,000 ranges of these."""
    confidential: Annotated[bool, Since(5)] = False
    """Whether its rows are encrypted for its workers. That is fixed when the job is accepted."""


ListedJobs = Annotated[tuple[JobResults, ...], Size(0, PAGE_JOBS_MAX)]


@dataclass(frozen=True, slots=True)
class NodeJobs:
    jobs: ListedJobs
    """The newest first, without `rows`, `notes` and `missing`."""
    next: Hash | None
    """`before` of the next page, if there is one."""


@dataclass(frozen=True, slots=True)
class JobPlace:
    """Where the chain has a job of `job.run`. Both are empty before its first order."""

    batch: Hash | None = None
    """For `batch.get`."""
    trainings: Annotated[tuple[Hash, ...], Size(0, 256)] = ()
    """For `training.get`: one for each trial."""


DeskQuestion = RunRows | GetJobResults | JobTicket | QuoteRows | ListNodeJobs
"""A ticket alone cancels its job."""
JobQuestion = Annotated[
    DeskQuestion | BatchApiCall,
    Variants(
        {
            1: RunRows,
            2: GetJobResults,
            3: JobTicket,
            4: BatchApiCall,
            5: QuoteRows,
            6: ListNodeJobs,
        },
        since={5: 5, 6: 5},
    ),
]
JobAnswer = Annotated[
    JobTicket | JobResults | JobFault | BatchApiReply | NodeJobs | QuotedJob,
    Variants(
        {1: JobTicket, 2: JobResults, 3: JobFault, 4: BatchApiReply, 5: NodeJobs, 6: QuotedJob},
        since={5: 5, 6: 5},
    ),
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
    file_bytes_max: Annotated[Natural, Since(5)] = FILE_MIB << 20
    disk_bytes_max: Annotated[Natural, Since(5)] = DISK_MIB << 20
    confidential: Annotated[bool, Since(5)] = False
