"""Has `compute.planning` plan a training, and checks its folders, before any process starts."""

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa

from compute.export.api import AllowedFamily, check_place
from compute.planning.api import TaskPlan
from compute.planning.steps import plan_request
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.tables.reader import LoadedTable
from testnet.trials.network import check_kept_folder, note
from testnet.trials.request import TrainingRequest


@dataclass(frozen=True, slots=True)
class PreparedTraining:
    request: TrainingRequest
    planned: TaskPlan
    parts: Sequence[LoadedTable]
    """The table of each contributor."""
    test: pa.Table | None
    """All test rows, if the model is to be scored on them at the end."""


def prepare_training(request: TrainingRequest, tell: ProgressListener) -> PreparedTraining:
    """Raises Invalid: `testnet_folder_foreign`, and as `check_place`, `open_device` and
    `plan_request`."""
    tell(note("test rows are public on their network: here, one that runs only on this machine"))
    if request.out is not None:
        check_place(request.out, may_replace=request.may_replace)
    check_kept_folder(request.keep, request.out)
    if request.code:
        _open_working_folder(request.device)
    plan, divided = plan_request(request, lambda text: tell(note(text)))
    counts = " + ".join(f"{rows:,}" for rows in plan.rows)
    if request.wishes.is_private:
        counts = f"about {counts}"
    held = "held back from training (--test, --test-share)" if request.test is None else "(--test)"
    sites = f"contributors: {len(plan.rows)}, with {counts} rows (--contributors)"
    for line in (sites, f"test rows: {plan.content.test_rows:,} {held}", *plan.choices):
        tell(ProgressEvent("choice", line))
    family = AllowedFamily(plan.content.model, documents=plan.content.recipes)
    test = divided.test.table if family.traits(plan.features).has_whole_score else None
    return PreparedTraining(request, plan, divided.parts, test)


def _open_working_folder(device: str) -> None:
    """For the user's module. It is searched last, so none of its files hides a library."""
    from compute.models.pytorch.running import open_device

    open_device(device)
    if not {"", str(Path.cwd())} & set(sys.path):
        sys.path.append(str(Path.cwd()))
