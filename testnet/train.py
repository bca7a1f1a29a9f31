"""`train` and `train_async`: `aios testnet train` for scripts, asyncio and notebooks.

    from testnet.train import train

    model = train([site_a, site_b], label="income", test=test)
    model.predict(new)

`testnet.trials` does the work. It is imported on first use, because it loads heavy libraries.
"""

import os
from dataclasses import fields, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from compute.planning.api import TaskWishes
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.system.terminal import say
from p2p_aios.tables.options import DEFAULT_OPTIONS
from testnet.trials.request import TrainingRequest

if TYPE_CHECKING:
    from compute.export.api import TrainedModel

__all__ = ["train", "train_async"]

_NO_OPTIONS: Final = {"tables", "label", "wishes", "is_sample", "rows"}
_FOLDERS: Final = ("out", "start_from", "keep")


def train(
    tables: Any, label: str = "messages", *, quiet: bool = False, **options: Any
) -> "TrainedModel":
    """Train a model that predicts the column `label`, with one contributor for each table.

        model = train([site_a, site_b], "income", test=test, out="model", rounds=20)

    tables: a list of data frames, Arrow tables or paths, or only one of them.
    label: for a `base` that chats, the column with the chats. With `per`, the items to recommend.
    options: the fields of `TrainingRequest`, such as `test`, `contributors` and `out`, and those of
    `compute.planning.wishes.TaskWishes`, such as `rounds` and `protection`.
    docs/start/train.md has all.
    quiet: print no progress.

    Raises AiosError. An interrupt stops the network, after the best model so far is saved in `out`.
    """
    from testnet.trials.training import train_blocking

    return train_blocking(_request_of(tables, label, options), _listener(quiet))


async def train_async(
    tables: Any, label: str = "messages", *, quiet: bool = False, **options: Any
) -> "TrainedModel":
    """As `train`, while other tasks of asyncio go on. A cancellation is like an interrupt."""
    from testnet.trials.training import train_in_asyncio

    return await train_in_asyncio(_request_of(tables, label, options), _listener(quiet))


def _request_of(tables: Any, label: str, options: dict[str, Any]) -> TrainingRequest:
    """Raises Invalid(`wish_malformed`), and as `TaskWishes`."""
    of_task = {field.name for field in fields(TaskWishes)}
    of_request = {field.name for field in fields(TrainingRequest)} - _NO_OPTIONS
    if unknown := sorted(options.keys() - of_task - of_request):
        known = ", ".join(sorted(of_task | of_request))
        raise Invalid("wish_malformed", f"there is no option {unknown[0]!r}; there are {known}")
    if isinstance(options.get("base"), os.PathLike):
        options = options | {"base": os.fspath(options["base"])}
    own = {name: value for name, value in options.items() if name in of_request}
    own |= {name: Path(os.fspath(own[name])) for name in _FOLDERS if own.get(name) is not None}
    wished = {name: value for name, value in options.items() if name in of_task}
    reading = own.get("reading", DEFAULT_OPTIONS)
    wished["missing"] = (*reading.missing, *wished.get("missing", ()))
    own["reading"] = replace(reading, missing=wished["missing"])
    return TrainingRequest(_listed(tables), label, TaskWishes(**wished), **own)


def _listed(tables: Any) -> tuple[Any, ...]:
    """A list of dicts with single values is one table, row by row."""
    if not isinstance(tables, list | tuple):
        return (tables,)
    is_rows = (
        bool(tables) and isinstance(tables[0], dict) and all(map(_is_cell, tables[0].values()))
    )
    return (list(tables),) if is_rows else tuple(tables)


def _is_cell(value: object) -> bool:
    return isinstance(value, str) or not hasattr(value, "__len__")


def _listener(is_quiet: bool) -> ProgressListener:
    def tell(news: ProgressEvent) -> None:
        if not is_quiet:
            say(news.text)

    return tell
