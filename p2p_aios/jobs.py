"""`aios job run` for scripts and notebooks, with tables in and out.

    from p2p_aios import jobs

    vectors = jobs.embed(frame, text="body", model="OWNER/NAME", max_cost=50)

`rows` is a table of pandas, Polars, Arrow or Ray, a list of texts, or a path. The result is a table
of the same kind, or else of Arrow, with a row for each: the columns in `keep`, the results, and
`error`. A Ray Dataset keeps all its columns by default.

Whoever can read the network can read what the model gets and returns. With `confidential=True`,
which `train` refuses, each part is encrypted for its worker, who can be anybody unless you name
`workers`. `max_cost`, in AIOS, agrees to that and bounds the price: without it nothing is sent. The
same call goes on after an interruption, and pays nothing twice. A local model that the network
lacks is sent too, and has the same readers.

All functions take the fields of `JobWishes`, such as `local`, `quote` and `cancel`, and raise
AiosError. They also work under a running event loop. See docs/computing/python.md.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any

from p2p_aios.frames.access import GivenPath
from p2p_aios.frames.batches import BatchRequest, UnfinishedJob, run_batch
from p2p_aios.frames.chats import read_prompts
from p2p_aios.frames.columns import read_features, read_inputs, read_pairs
from p2p_aios.frames.ordering import JobPrice
from p2p_aios.frames.tables import list_files
from p2p_aios.frames.trainings import JobModel, run_training
from p2p_aios.frames.wishes import read_wishes, wrong_wish
from p2p_aios.tables.options import TableOptions

__all__ = [
    "JobModel",
    "JobPrice",
    "TableOptions",
    "UnfinishedJob",
    "chat",
    "embed",
    "predict",
    "rerank",
    "train",
]


def embed(rows: Any, *, model: Any, text: Any = None, keep: Any = None, **options: Any) -> Any:
    """Calculate the `embedding` of each text or image in the column `text`."""
    wishes = read_wishes(options)
    return run_batch(BatchRequest("embed", read_inputs, rows, model, text, keep, wishes))


def predict(
    rows: Any,
    *,
    model: Any,
    text: Any = None,
    keep: Any = None,
    positive: str | int | None = None,
    threshold: float | None = None,
    columns: Any = None,
    **options: Any,
) -> Any:
    """Calculate the `prediction` for each row, and the probability of each class.

    model: what `train` returns, a folder, an ONNX file, or a pretrained classifier of the column
    `text`. columns: those for a wide input of an ONNX model, in the order of its training.
    """
    request = "predict", read_features, rows, model, text, keep, read_wishes(options)
    return run_batch(BatchRequest(*request, positive, threshold, columns))


def rerank(
    rows: Any,
    *,
    model: Any,
    text: Any = None,
    keep: Any = None,
    query: str | None = None,
    **options: Any,
) -> Any:
    """Give each document in the column `text` a `score`. The rows stay in their order.

    query: the one text for which all are scored. Default: each row's cell in the column `query`.
    """
    if query is not None and (list_files(rows) or not isinstance(query, str)):
        raise wrong_wish("`query` is one text for a table in memory; otherwise add such a column")
    pairs, wishes = partial(read_pairs, query), read_wishes(options)
    return run_batch(BatchRequest("rerank", pairs, rows, model, text, keep, wishes))


def chat(
    rows: Any,
    *,
    model: Any,
    text: Any = None,
    keep: Any = None,
    request: Mapping[str, Any] | None = None,
    draft: Any = None,
    **options: Any,
) -> Any:
    """Get the `answer` to each prompt, or list of messages, in the column `text`.

    request: OpenAI's parameters, such as `max_tokens`. Its `messages` come before each row's own.
    draft: with `local=True`, a smaller model with the same tokens. It changes only the speed.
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


def train(
    rows: Any,
    *,
    label: Any = None,
    out: GivenPath | None = None,
    overwrite: bool = False,
    **options: Any,
) -> Any:
    """Train a `JobModel` on a table, texts or chats. options: also those of `FitOptions`.

    out: its folder. Default: among the working files, which are removed after 30 days.
    """
    return run_training(rows, out, overwrite, {"label": label, **options})
