"""The one way from tables to a task. The commands and Python enter it at `plan_request`.

1. Options: `wishes.TaskWishes` parses them, and `request.TaskRequest` adds the tables.
2. Tables: `reading` opens each once, and `split` divides their rows.
3. Summary: what the columns contain (`compute.features.summary`).
4. Features: they follow from the summary. `checks` then tries the tables with them.
5. Plan: `plan` asks the model family (`planner`) for a model and its training.
6. Task: `task.make_task` makes it from the plan, once the contributors have addresses.

A task file is a plan in writing (`tasktext`). `taskfile` reads it back for the last step.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pyarrow as pa

from compute.export.api import TrainedModel, load_model
from compute.features.api import (
    CATEGORY_ROWS_MIN,
    FeatureKind,
    FitChoices,
    FittedFeatures,
    LearningGoal,
    choose_features,
    find_types,
    inputs_of,
    mark_types,
    plain_types,
    summarize,
)
from compute.features.document import ColumnType
from compute.planning.checks import check_copies, count_rows, doubt_task, note_doubts
from compute.planning.plan import choose_task
from compute.planning.planner import planner_for
from compute.planning.reading import DividedRows as DividedRows
from compute.planning.reading import divide_rows, read_tables
from compute.planning.request import TaskRequest
from compute.planning.split import locating, person_in
from compute.planning.tables import OnWarning
from compute.planning.task import TaskPlan
from compute.planning.wishes import TaskWishes, wrong_wish
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.tables.times import is_counted


def plan_request(request: TaskRequest, warn: OnWarning) -> tuple[TaskPlan, DividedRows]:
    """All that can be refused is refused here, before anything is sent or started.

    Raises Invalid as `load_model`, and as each of these steps.
    """
    start = _load_start(request, request.start_from, warn) if request.start_from else None
    planner = planner_for(request.wishes, start)
    if start is not None:
        request = replace(request, wishes=planner.resume(request.wishes, start.features))
    if not request.is_sample:
        planner.check_machine(request.device)
        request = _without_strangers(request, warn)
    label, wishes = request.label, request.wishes

    earlier = start.features if start else None
    form = planner.table_form(label, wishes, earlier)
    tables, compared = read_tables(request, form, warn, earlier)
    check_copies(request, compared, warn)
    divided = divide_rows(request, tables, planner.keeps_order)

    fitted = fit_sample(divided.sample, label, wishes, start, is_public=request.is_test_only)
    note_doubts(request, fitted.document, compared, divided.test, warn)
    rows = count_rows(request, fitted.document, divided.parts, warn)

    plan = choose_task(fitted, divided.test, rows, wishes, start, is_trusted=not request.is_sample)
    doubts = tuple(doubt_task(request, fitted.document, divided))
    for text in doubts:
        warn(text)
    return replace(plan, content=replace(plan.content, doubts=doubts)), divided


def plan_task(
    sample: pa.Table | LoadedTable,
    test: pa.Table | LoadedTable,
    label: str,
    rows: Sequence[int],
    wishes: TaskWishes,
    start: TrainedModel | None = None,
) -> TaskPlan:
    """Steps 3 to 5 alone, for simulations whose rows are divided already. See `choose_task`."""
    fitted = fit_sample(sample, label, wishes, start, is_public=wishes.is_private)
    return choose_task(fitted, test, rows, wishes, start)


def fit_sample(
    sample: pa.Table | LoadedTable,
    label: str,
    wishes: TaskWishes,
    start: TrainedModel | None = None,
    *,
    is_public: bool = False,
) -> FittedFeatures:
    """Steps 3 and 4. An earlier model brings its features. Raises Invalid as `choose_features`.

    is_public: whether the sample is the test table, which need not name its persons.
    """
    if start is not None:
        return FittedFeatures(start.features, {})
    planner = planner_for(wishes)
    choices = FitChoices(
        goal=LearningGoal(wishes.goal) if wishes.goal else None,
        kinds={name: FeatureKind(kind) for name, kind in wishes.kinds.items()},
        identifiers=(*wishes.identifiers, *(sample.key if isinstance(sample, LoadedTable) else ())),
        missing=wishes.missing,
        category_rows_min=wishes.category_rows or CATEGORY_ROWS_MIN,
        keeps_array=planner.keeps_order,
        groups=wishes.groups,
        positive=wishes.positive,
        threshold=wishes.threshold,
        person=person_in(sample, wishes.person) if is_public else wishes.person,
    )
    with locating(sample) as typed:
        cells = plain_types(typed) if wishes.reads_types else typed
        times = [head.name for head in typed.schema if wishes.reads_types and is_counted(head.type)]
        choices = replace(choices, times=times)
        if planner.fit_inputs is not None:
            fitted = planner.fit_inputs(cells, label, wishes, choices)
        else:
            fitted = choose_features(summarize(cells, choices), label, choices)
    if not wishes.reads_types:
        return fitted
    document = mark_types(fitted.document, find_types(fitted.document, typed))
    durations = [own.name for own in document.types or () if own.type == ColumnType.DURATION]
    notes = [f"values: durations count as seconds, in {listed(durations)}"] if durations else []
    return replace(fitted, document=document, notes=(*fitted.notes, *notes))


def _load_start(request: TaskRequest, folder: Path, warn: OnWarning) -> TrainedModel:
    start, wishes = load_model(folder, allow_modules=request.code), request.wishes
    if wishes.model or wishes.hidden or wishes.goal or wishes.kinds or wishes.groups or wishes.base:
        why = "fixes --model, --hidden, --goal, --kind, --group and --base; leave them out"
        raise wrong_wish("start_from", why)
    if wishes.positive is not None or wishes.threshold is not None:
        raise wrong_wish("start_from", "fixes --positive and --threshold; leave them out")
    if column_key(start.features.label.name) != column_key(request.label):
        raise wrong_wish("start_from", f"has a model for {quoted(start.features.label.name)}")
    for text in inputs_of(start.features).start_warnings:
        warn(text)
    if wishes.is_private:
        warn("the model of --start-from becomes public: nothing protects what it has learned")
    return start


def _without_strangers(request: TaskRequest, warn: OnWarning) -> TaskRequest:
    """All contributors are the user, so none needs a protection that was not asked for."""
    wishes = request.wishes
    if wishes.protection is not None or wishes.has_guarantee:
        return request
    if not wishes.masked:
        warn("the rows are your own and stay on this machine, so nothing protects them")
    return replace(request, wishes=replace(wishes, protection="none"))
