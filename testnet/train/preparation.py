"""All that can be refused is refused here, before any process starts."""

import sys
from dataclasses import dataclass, replace
from pathlib import Path

from compute.export.folder import check_place
from compute.export.model import TrainedModel, load_model
from compute.features.document import FeaturesDocument
from compute.features.transform import transform_labelled
from compute.planning.plan import PlannedTask, fit_sample, plan_task
from compute.planning.split import locating
from compute.planning.wishes import TaskWishes, wrong_wish
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.model import is_opaque
from testnet.train.request import NewsListener, TrainingNews, TrainingRequest, note
from testnet.train.rows import DividedRows, join_tables, locating_joined, read_rows


@dataclass(frozen=True, slots=True)
class PreparedTraining:
    request: TrainingRequest
    planned: PlannedTask
    parts: tuple[LoadedTable, ...]
    """The table of each contributor."""
    rows: tuple[int, ...]
    """For each of them, the rows that have a label."""


def prepare_training(request: TrainingRequest, tell: NewsListener) -> PreparedTraining:
    """Read and check all tables, and plan the task.

    Raises Invalid: `testnet_folder_foreign`, and as `check_place`, `load_model`, `open_device`,
    `read_rows` and `plan_task`.
    """
    tell(note("test rows are public on their network: here, one that runs only on this machine"))
    _check_folders(request)
    if request.code:
        _open_working_folder(request.device)
    start = _load_start(request)
    divided = read_rows(request, tell)
    wishes = _with_own_defaults(request.wishes, divided)
    sample = join_tables(divided.parts, divided.columns)
    with locating_joined(divided.parts):
        features = start.features if start else fit_sample(sample, request.label, wishes).document
    rows = tuple(_count_labelled(features, part, tell) for part in divided.parts)
    for part in divided.tests:
        with locating(part) as cells:
            transform_labelled(features, cells)
    test = join_tables(divided.tests, divided.columns)
    planned = plan_task(sample, test, request.label, rows, wishes, start)
    for line in (*_describe_rows(request, rows, planned), *planned.choices):
        tell(TrainingNews("choice", line))
    if request.wishes.protection is None:
        tell(note("the rows are your own and stay on this machine, so nothing protects them"))
    return PreparedTraining(request, planned, divided.parts, rows)


def _check_folders(request: TrainingRequest) -> None:
    if request.out is not None:
        check_place(request.out, may_replace=request.may_replace)
    keep = request.keep
    if keep is None:
        return
    is_in_model = request.out is not None and keep.resolve().is_relative_to(request.out.resolve())
    if is_in_model or (keep.exists() and (not keep.is_dir() or any(keep.iterdir()))):
        raise Invalid(
            "testnet_folder_foreign", f"--keep needs a new or empty folder of its own, not {keep}"
        )


def _open_working_folder(device: str) -> None:
    """For the user's module. It is searched last, so none of its files hides a library."""
    from compute.models.pytorch.running import open_device

    open_device(device)
    if not {"", str(Path.cwd())} & set(sys.path):
        sys.path.append(str(Path.cwd()))


def _load_start(request: TrainingRequest) -> TrainedModel | None:
    if request.start_from is None:
        return None
    start, wishes = load_model(request.start_from, allow_modules=request.code), request.wishes
    if wishes.model or wishes.hidden or wishes.goal or wishes.kinds:
        raise wrong_wish("start_from", "fixes --model, --hidden, --goal and --kind; leave them out")
    if bool(wishes.module) != is_opaque(start.family.spec):
        raise wrong_wish("start_from", "needs --module if, and only if, its model is such a module")
    if column_key(start.features.label.name) != column_key(request.label):
        raise wrong_wish("start_from", f"has a model for {quoted(start.features.label.name)}")
    return start


def _with_own_defaults(wishes: TaskWishes, divided: DividedRows) -> TaskWishes:
    """All contributors are the user. So none needs protection, and none is hostile."""
    return replace(
        wishes,
        protection=wishes.protection or "none",
        aggregation=wishes.aggregation or "weighted_mean",
        identifiers=(*wishes.identifiers, *divided.parts[0].key),
    )


def _count_labelled(features: FeaturesDocument, part: LoadedTable, tell: NewsListener) -> int:
    """It does what the contributor will do, so that the error can name the file and the line."""
    with locating(part) as cells:
        labelled = transform_labelled(features, cells)
    if labelled.unlabelled:
        tell(note(f"{part.path}: rows without a label are left out: {labelled.unlabelled:,}"))
    return len(labelled.y)


def _describe_rows(
    request: TrainingRequest, rows: tuple[int, ...], planned: PlannedTask
) -> tuple[str, str]:
    counts = " + ".join(f"{count:,}" for count in rows)
    origin = (
        "held back from training (--test, --test-share)" if request.test is None else "(--test)"
    )
    return (
        f"contributors: {len(rows)}, with {counts} rows (--contributors)",
        f"test rows: {planned.task.test_rows:,} {origin}",
    )
