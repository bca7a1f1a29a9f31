"""The keywords of `p2p_aios.jobs`, for editors, type checkers and the manual.

`wishes` checks their values, and has their defaults.
"""

from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Required, TypedDict

from compute.export.api import TrainedModel
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.frames.access import GivenPath
from p2p_aios.tables.options import TableOptions

Coins = str | float | Decimal
"""An amount in AIOS."""
Column = str | int
"""The name of a column. pandas also has numbers as names."""
Columns = Column | Iterable[Column]
"""One column, or several."""
Model = GivenPath | TrainedModel
"""The path or name of a model, or what a training has returned."""


class JobKeywords(TypedDict, total=False):
    """The keywords that all functions of `jobs` take, beside `quote` and `cancel`."""

    max_cost: Coins | None
    """The most AIOS that the job may cost, with fees, for all its calls together. It also agrees
    that others read the rows. Without it, nothing is sent or paid."""
    local: bool
    """Calculate on this machine, for free."""
    confidential: bool | None
    """False makes the job public: whoever can read the network can then read the rows, the results
    and the model. By default, each part is encrypted for its worker, which still reads it."""
    workers: str | Sequence[str] | None
    """The addresses of the only workers that get rows. Default: anybody."""
    check: float | None
    """The share of the work that is repeated on this machine, from 0 to 1.
    Default: 1/64, or 1/8 of a training."""
    twice: bool
    """Pay a second worker, and compare the results. A training always does."""
    dispute: bool
    """Whether validators may be shown a row whose result is wrong. Of a
    training, they then see all rows. Default: True."""
    quiet: bool
    """Print no price and no progress, but still warnings."""
    reading: TableOptions
    """How the table is read, such as the separator of a file or the words for missing values."""
    price: Coins | None
    """The AIOS for 1,000 rows, or for each worker of a training's part. By default, it follows
    from the work and the fees."""
    part_rows: int | None
    """The number of rows in one part. By default, it follows from the work. `train` refuses it."""
    window: int | None
    """The time limit for one part, in blocks. By default, it follows from the work."""
    node: str | Sequence[str]
    """The URL of a node, or those of several. Default: `AIOS_RPC`, and then your profile."""
    key: KeyPair | GivenPath
    """The key that pays, or its name or file. An encrypted file needs `AIOS_PASSPHRASE`.
    Default: `AIOS_KEY`, and then your profile."""
    token: str | None
    """The access token of the node. Default: `AIOS_TOKEN` or your profile's, for their own node."""
    checkpoint: GivenPath | None
    """The file of a trusted checkpoint, against which the node's answers are proven. Default:
    `AIOS_CHECKPOINT`, and then your profile."""
    profile: str | None
    """Take node, key, token and checkpoint from this profile, and ignore the four variables."""


class CallKeywords(JobKeywords, total=False):
    """Also the two keywords that change the type of the result, which the overloads spell out."""

    quote: bool
    """Order nothing, and return the price."""
    cancel: bool
    """End the job that the same call has begun."""


class BatchKeywords(JobKeywords, total=False):
    """The keywords of `embed`, which `predict`, `rerank` and `chat` also take."""

    model: Required[Model]
    """A folder, an ONNX file, `OWNER/NAME` of Hugging Face, or what `train` returns. For a chat,
    it can also be a GGUF file, or `OWNER/NAME:TYPE`."""
    text: Column | None
    """The column that the model reads. A table with one column needs none."""
    keep: Columns | None
    """The columns to copy into the result. Default: none, but all of a Ray Dataset."""


class PredictKeywords(BatchKeywords, total=False):
    """The keywords of `predict`."""

    positive: str | int | None
    """The class that you look for. Default: that of the model."""
    threshold: float | None
    """Predict the positive class from this probability on. Default: as the model does."""
    columns: Columns | None
    """The columns for a wide input of an ONNX model, in the order of its training."""


class RerankKeywords(BatchKeywords, total=False):
    """The keywords of `rerank`."""

    query: str | None
    """The one text for which all documents of a table in memory are scored. Default: each row's
    cell in the column `query`."""


class ChatKeywords(BatchKeywords, total=False):
    """The keywords of `chat`."""

    request: Mapping[str, Any] | None
    """OpenAI's parameters, such as `max_tokens`. Its `messages` come before each row's own."""
    draft: GivenPath | None
    """With `local`: a smaller model with the same tokens. It changes only the speed."""


class JobTrainKeywords(JobKeywords, total=False):
    """The keywords of `jobs.train`. The settings that you leave out are chosen for you."""

    label: Column | None
    """The column that the model predicts. Chats need none."""
    out: GivenPath | None
    """The folder for the model. By default, it lies among the working files, which are removed
    after 30 days."""
    overwrite: bool
    """Replace the model in `out`."""
    model: str | None
    """The kind of model: `trees`, `linear`, `mlp` or `lora`."""
    base: GivenPath | None
    """A pretrained model to adapt with LoRA: a folder, or `OWNER/NAME` of Hugging Face."""
    text: Column | None
    """The column that the base reads. Without a base, an MLP gets its words."""
    goal: str | None
    """Either `classification` or `regression`."""
    ignore: Columns | None
    """The columns from which the model must not learn. Workers do not get them."""
    person: Column | None
    """The column that says whose row it is, so that no split parts a person's rows. Default: an
    identifier that repeats."""
    search: int | None
    """Try so many settings, and keep the best. Default: 1."""
    seed: int | None
    """The seed of all random choices. Default: 0."""
    epochs: int | None
    """For an MLP or LoRA: the number of passes over the rows."""
    batch: int | None
    """For an MLP or LoRA: the number of rows in one step."""
    rate: float | str | None
    """For an MLP or LoRA: the learning rate."""
    hidden: int | Sequence[int] | None
    """For an MLP: the widths of its hidden layers."""
    max_tokens: int | None
    """For LoRA: texts are cut after so many tokens."""
    lora_layers: int | None
    """For LoRA: adapt so many of the last layers."""
    lora_rank: int | None
    """For LoRA: the rank of the adapter."""
