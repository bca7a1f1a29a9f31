"""From tables or a task file to a task that can be submitted. Nothing is sent.

A table is a path, or what `TrainedModel.predict` takes. Numpy and Arrow are imported where they are
used, so that following a task does not wait for them.
"""

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import trio

from compute.planning import tables
from compute.planning.tables import OnWarning, log
from compute.planning.taskfile import TaskDraft, read_task
from compute.planning.tasktext import format_task
from compute.planning.wishes import TaskWishes
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk import Client
from p2p_aios.system.files import open_result
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.units import Address

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument
    from compute.planning.plan import PlannedTask
    from compute.sdk.naming import OwnKeys
    from p2p_aios.tables.reader import LoadedTable

FEATURES_FILE: Final = "features.json"
HELD_FILE: Final = "test-rows.parquet"
REST_FILE: Final = "training-rows.parquet"
NO_WISHES: Final = TaskWishes()


@dataclass(frozen=True, slots=True)
class TaskFiles:
    paths: tuple[Path, ...]
    """All files that were written. The task file is the last."""
    choices: tuple[str, ...]
    """Lines for people about what was chosen."""


def draft_task(
    sample: Any,
    label: str,
    wishes: TaskWishes = NO_WISHES,
    *,
    test: Any,
    rows: int | None = None,
    reading: TableOptions = DEFAULT_OPTIONS,
    on_warning: OnWarning = log.warning,
) -> TaskDraft:
    """Plan a task that learns the column `label`. Raises Invalid as `load_table` and `plan_task`.

    sample: rows like those of the contributors. test: the rows that become public. rows: about how
    many a contributor has; by default as the sample.
    """
    loaded, held = (tables.read_noted(table, reading, on_warning) for table in (sample, test))
    planned = _plan(loaded, held, label, wishes, rows, reading, on_warning)
    tables.warn_of_text(planned.features, loaded, on_warning)
    return TaskDraft(planned.task, planned.uploads, planned.choices)


def write_task(
    file: str | os.PathLike[str],
    sample: Any,
    label: str,
    wishes: TaskWishes = NO_WISHES,
    *,
    test: Any = None,
    rows: int | None = None,
    reading: TableOptions = DEFAULT_OPTIONS,
    may_replace: bool = False,
    on_warning: OnWarning = log.warning,
) -> TaskFiles:
    """As `draft_task`, but write a task file, with its features beside it.

    Without `test`, rows of the sample are held back, and both parts are written, too. No file is
    written if one is refused: Invalid(`file_exists`), Invalid(`output_is_input`).
    """
    from compute.features.document import format_features
    from compute.planning.split import hold_back

    file = Path(file)
    if file.name in ("", FEATURES_FILE, HELD_FILE, REST_FILE):
        raise Invalid("output_is_input", "--out is the name of the task file, such as task.toml")
    on_warning("the test rows and the features become public when you submit this task")
    loaded = tables.read_noted(sample, reading, on_warning)
    if test is None:
        loaded, held = hold_back(loaded, label)
    else:
        held = tables.read_noted(test, reading, on_warning)
    planned = _plan(loaded, held, label, wishes, rows, reading, on_warning)
    choices, source = planned.choices, (HELD_FILE, DEFAULT_OPTIONS)
    files = {file.with_name(FEATURES_FILE): format_features(planned.features)}
    if isinstance(test, str | os.PathLike):
        source = os.path.relpath(Path(test).resolve(), file.parent.resolve()), reading
    else:
        files[file.with_name(HELD_FILE)] = _pack(held)
    if test is None:
        files[file.with_name(REST_FILE)] = _pack(loaded)
        choices += (
            f"test rows: {held.table.num_rows:,} are held back; if you contribute the sample, use "
            f"{REST_FILE}, which has the others (--test)",
        )
    else:
        tables.warn_of_text(planned.features, loaded, on_warning)
    files[file] = format_task(planned.task, wishes, FEATURES_FILE, *source).encode()
    inputs = [Path(table) for table in (sample, test) if isinstance(table, str | os.PathLike)]
    for path, content in files.items():
        tables.refuse_overwriting(path, *inputs)
        if not may_replace:
            tables.refuse_replacing(path, content)
    for path, content in files.items():
        with open_result(path) as stream:
            stream.write(content)
    return TaskFiles(tuple(files), choices)


async def load_task(
    client: Client,
    file: str | os.PathLike[str],
    owner: Address | None = None,
    *,
    on_warning: OnWarning = log.warning,
) -> TaskDraft:
    """Read a task file, in a worker thread. It imports the PyTorch module that the file names.

    The node is asked only for `start_from`, where the names of `owner` go first. Raises as
    `read_task` and `find_model`.
    """

    def find(name: str) -> "tuple[ModelRecord, FeaturesDocument | None]":
        return trio.from_thread.run(find_parent, client, name, owner, on_warning)

    return await trio.to_thread.run_sync(read_task, Path(file), find, on_warning)


async def find_parent(
    client: Client, name: str, owner: "Address | OwnKeys | None", on_warning: OnWarning
) -> "tuple[ModelRecord, FeaturesDocument | None]":
    """The model that `start_from` names, and its features."""
    from compute.features.document import decode_features
    from compute.sdk.naming import find_model

    await require_version_2(client, "start_from")
    record = await find_model(client, name, owner, on_warning=on_warning)
    if record.features is None:
        return record, None
    return record, decode_features(await client.get_blob(record.features, DOCUMENT_BYTES_MAX))


async def require_version_2(client: Client, what: str) -> None:
    """Raises Invalid(`unknown_action`) if the chain follows version 1 of `learning`."""
    active = (await client.read(list_chapters, NoParameters())).active
    if all(dated.edition.version == 1 for dated in active if dated.edition.chapter == "learning"):
        raise Invalid(
            "unknown_action",
            f"{what} needs version 2 of learning, which this chain has not adopted. On a testnet, "
            "run `aios testnet upgrade`; otherwise see docs/how-to/validators.md",
        )


def _plan(
    sample: "LoadedTable",
    test: "LoadedTable",
    label: str,
    wishes: TaskWishes,
    rows: int | None,
    reading: TableOptions,
    on_warning: OnWarning,
) -> "PlannedTask":
    from compute.planning.plan import plan_task

    rows = rows or sample.table.num_rows
    if not wishes.missing:
        wishes = replace(wishes, missing=reading.missing)
    planned = plan_task(sample, test, label, [rows], wishes)
    tables.warn_of_unknown(planned.features, test, on_warning)
    estimate = f"planned for {rows:,} rows at each contributor (--rows)"
    return replace(planned, choices=(*planned.choices, estimate))


def _pack(loaded: "LoadedTable") -> bytes:
    """As Parquet, which keeps the types that the whole file gave its columns."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    sink = pa.BufferOutputStream()
    pq.write_table(loaded.table, sink)
    return bytes(sink.getvalue())
