"""`aios job run` for scripts and notebooks, with tables in and out.

    from p2p_aios import jobs

    vectors = jobs.embed(frame, text="body", model="OWNER/NAME", max_cost=50)

`rows` is a table of pandas, Polars, Arrow or Ray, a list of texts, or a path. The result is a table
of the same kind, or else of Arrow, with a row for each: the columns in `keep`, the results, and
`error`.

Each part is encrypted for its worker, who can be anybody unless you name `workers`. With
`confidential=False`, whoever can read the network can read what the model gets and returns.
`max_cost`, in AIOS, agrees to that and bounds the price: without it nothing is sent. The same call
goes on after an interruption, and pays nothing twice. A local model that the network lacks is sent
too, and has the same readers.

All functions take the `JobKeywords`, raise `AiosError`, and also work under a running event loop.
Two more keywords change what they return:

- `quote=True` orders nothing, and returns a `JobPrice`.
- `cancel=True` ends the job that the same call has begun. It returns the table, in which unfinished
  rows have the error `row_missing`, or None if no row is finished or the job is a training.
"""

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, Unpack, overload

import pyarrow as pa

from p2p_aios.frames.access import GivenPath
from p2p_aios.frames.batches import BatchRequest, UnfinishedJob, run_batch
from p2p_aios.frames.chats import read_prompts
from p2p_aios.frames.columns import read_features, read_inputs, read_pairs
from p2p_aios.frames.job_keywords import (
    BatchKeywords,
    CallKeywords,
    ChatKeywords,
    Column,
    Columns,
    JobKeywords,
    JobTrainKeywords,
    Model,
    PredictKeywords,
    RerankKeywords,
)
from p2p_aios.frames.ordering import JobPrice
from p2p_aios.frames.table_types import OtherRows, PandasRows, PolarsRows, RayRows, Rows
from p2p_aios.frames.tables import list_files
from p2p_aios.frames.trainings import JobModel, run_training
from p2p_aios.frames.wishes import read_wishes, wrong_wish
from p2p_aios.tables.options import TableOptions

if TYPE_CHECKING:
    import pandas as pd
    import polars as pl
    from ray.data import Dataset

__all__ = [
    "BatchKeywords",
    "ChatKeywords",
    "JobKeywords",
    "JobModel",
    "JobPrice",
    "JobTrainKeywords",
    "PredictKeywords",
    "RerankKeywords",
    "TableOptions",
    "UnfinishedJob",
    "chat",
    "embed",
    "predict",
    "rerank",
    "train",
]


@overload
def embed(rows: PandasRows, **options: Unpack[BatchKeywords]) -> "pd.DataFrame": ...
@overload
def embed(rows: PolarsRows, **options: Unpack[BatchKeywords]) -> "pl.DataFrame": ...
@overload
def embed(rows: RayRows, **options: Unpack[BatchKeywords]) -> "Dataset": ...
@overload
def embed(rows: OtherRows, **options: Unpack[BatchKeywords]) -> pa.Table: ...
@overload
def embed(rows: Rows, *, quote: Literal[True], **options: Unpack[BatchKeywords]) -> JobPrice: ...
@overload
def embed(
    rows: Rows, *, quote: bool, cancel: bool = ..., **options: Unpack[BatchKeywords]
) -> Any: ...
@overload
def embed(rows: Rows, *, cancel: bool, **options: Unpack[BatchKeywords]) -> Any: ...
def embed(
    rows: Rows,
    *,
    model: Model,
    text: Column | None = None,
    keep: Columns | None = None,
    **options: Unpack[CallKeywords],
) -> Any:
    """Calculate a vector for each text or image in the column `text`.

    The result has the columns `embedding`, `is_cut` and `error`. Nothing is sent without
    `max_cost`.
    """
    wishes = read_wishes(options)
    return run_batch(BatchRequest("embed", read_inputs, rows, model, text, keep, wishes))


@overload
def predict(rows: PandasRows, **options: Unpack[PredictKeywords]) -> "pd.DataFrame": ...
@overload
def predict(rows: PolarsRows, **options: Unpack[PredictKeywords]) -> "pl.DataFrame": ...
@overload
def predict(rows: RayRows, **options: Unpack[PredictKeywords]) -> "Dataset": ...
@overload
def predict(rows: OtherRows, **options: Unpack[PredictKeywords]) -> pa.Table: ...
@overload
def predict(
    rows: Rows, *, quote: Literal[True], **options: Unpack[PredictKeywords]
) -> JobPrice: ...
@overload
def predict(
    rows: Rows, *, quote: bool, cancel: bool = ..., **options: Unpack[PredictKeywords]
) -> Any: ...
@overload
def predict(rows: Rows, *, cancel: bool, **options: Unpack[PredictKeywords]) -> Any: ...
def predict(
    rows: Rows,
    *,
    model: Model,
    text: Column | None = None,
    keep: Columns | None = None,
    positive: str | int | None = None,
    threshold: float | None = None,
    columns: Columns | None = None,
    **options: Unpack[CallKeywords],
) -> Any:
    """Predict the label of each row, with a trained model or a pretrained classifier of texts.

    The result has the columns `prediction`, `probability_CLASS` for each class, and `error`.
    A model that reads tokens adds `is_cut`.
    Nothing is sent without `max_cost`.
    """
    request = "predict", read_features, rows, model, text, keep, read_wishes(options)
    return run_batch(BatchRequest(*request, positive, threshold, columns))


@overload
def rerank(rows: PandasRows, **options: Unpack[RerankKeywords]) -> "pd.DataFrame": ...
@overload
def rerank(rows: PolarsRows, **options: Unpack[RerankKeywords]) -> "pl.DataFrame": ...
@overload
def rerank(rows: RayRows, **options: Unpack[RerankKeywords]) -> "Dataset": ...
@overload
def rerank(rows: OtherRows, **options: Unpack[RerankKeywords]) -> pa.Table: ...
@overload
def rerank(rows: Rows, *, quote: Literal[True], **options: Unpack[RerankKeywords]) -> JobPrice: ...
@overload
def rerank(
    rows: Rows, *, quote: bool, cancel: bool = ..., **options: Unpack[RerankKeywords]
) -> Any: ...
@overload
def rerank(rows: Rows, *, cancel: bool, **options: Unpack[RerankKeywords]) -> Any: ...
def rerank(
    rows: Rows,
    *,
    model: Model,
    text: Column | None = None,
    keep: Columns | None = None,
    query: str | None = None,
    **options: Unpack[CallKeywords],
) -> Any:
    """Score how well each document in the column `text` fits its query.

    The result has the columns `score`, `is_cut` and `error`, and the rows stay in their order.
    Nothing is sent without `max_cost`.
    """
    if query is not None and (list_files(rows) or not isinstance(query, str)):
        raise wrong_wish("`query` is one text for a table in memory; otherwise add such a column")
    pairs, wishes = partial(read_pairs, query), read_wishes(options)
    return run_batch(BatchRequest("rerank", pairs, rows, model, text, keep, wishes))


@overload
def chat(rows: PandasRows, **options: Unpack[ChatKeywords]) -> "pd.DataFrame": ...
@overload
def chat(rows: PolarsRows, **options: Unpack[ChatKeywords]) -> "pl.DataFrame": ...
@overload
def chat(rows: RayRows, **options: Unpack[ChatKeywords]) -> "Dataset": ...
@overload
def chat(rows: OtherRows, **options: Unpack[ChatKeywords]) -> pa.Table: ...
@overload
def chat(rows: Rows, *, quote: Literal[True], **options: Unpack[ChatKeywords]) -> JobPrice: ...
@overload
def chat(
    rows: Rows, *, quote: bool, cancel: bool = ..., **options: Unpack[ChatKeywords]
) -> Any: ...
@overload
def chat(rows: Rows, *, cancel: bool, **options: Unpack[ChatKeywords]) -> Any: ...
def chat(
    rows: Rows,
    *,
    model: Model,
    text: Column | None = None,
    keep: Columns | None = None,
    request: Mapping[str, Any] | None = None,
    draft: GivenPath | None = None,
    **options: Unpack[CallKeywords],
) -> Any:
    """Answer each prompt, or list of messages, in the column `text`.

    The result has the columns `answer`, `finish_reason`, the whole `response` as JSON, and `error`.
    Nothing is sent without `max_cost`.
    """
    if list_files(rows) and (request or text is not None):
        raise wrong_wish("a file has whole requests; for `text` or `request`, load it as a table")
    prompts, wishes = partial(read_prompts, request or {}), read_wishes(options)
    if not isinstance(request, Mapping | None):
        raise wrong_wish('`request` must be a dict, such as {"max_tokens": 20}')
    if draft is not None and not wishes.local:
        raise wrong_wish("`draft` needs `local=True`; each worker chooses its own")
    named = None if draft is None else str(draft)
    return run_batch(BatchRequest("chat", prompts, rows, model, text, keep, wishes, draft=named))


@overload
def train(rows: Rows, **options: Unpack[JobTrainKeywords]) -> JobModel: ...
@overload
def train(rows: Rows, *, quote: Literal[True], **options: Unpack[JobTrainKeywords]) -> JobPrice: ...
@overload
def train(rows: Rows, *, cancel: Literal[True], **options: Unpack[JobTrainKeywords]) -> None: ...
@overload
def train(
    rows: Rows, *, quote: bool = ..., cancel: bool = ..., **options: Unpack[JobTrainKeywords]
) -> Any: ...
def train(
    rows: Rows,
    *,
    label: Column | None = None,
    out: GivenPath | None = None,
    overwrite: bool = False,
    **options: Any,
) -> JobModel | JobPrice | None:
    """Train a model on a table, texts or chats. Two workers calculate each step.

    Nothing is sent without `max_cost`. `JobTrainKeywords` has the settings.
    """
    return run_training(rows, out, overwrite, {"label": label, **options})
