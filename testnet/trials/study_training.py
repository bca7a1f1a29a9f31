"""What a training adds to a study of the user's own tables."""

import json
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from compute.contributor.studies.journal import StudyJournal
from compute.sdk.studies import StudyOrder
from compute.sdk.study_folder import SavedStudy
from compute.studies.result import ResultTable
from compute.studies.rules import TABLE_TRAININGS
from p2p_aios.types.studies import StudySite

_COMPILED: Final = (*TABLE_TRAININGS, "train-head")
_AT_HOME: Final = "No ε holds for this table, so the folder lacks it. A real site keeps it at home."


@asynccontextmanager
async def preparing_training(orders: Sequence[StudyOrder]) -> AsyncIterator[trio.Event]:
    """Compile while the network starts. The event says that its sites will find the code."""
    asked = [json.loads(order.settings) for order in orders if order.kind.name in _COMPILED]
    prepared = trio.Event()
    has_trees = any(settings.get("model") in ("auto", "trees") for settings in asked)

    async def rehearse() -> None:
        if asked:
            from compute.studies.kinds.train.rehearsal import rehearse_training

            work = partial(rehearse_training, has_trees=has_trees)
            await trio.to_thread.run_sync(work, abandon_on_cancel=True)  # type: ignore[call-arg]
        prepared.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(rehearse)
        yield prepared


def add_comparisons(saved: SavedStudy, homes: Iterable[tuple[StudySite, Path]]) -> SavedStudy:
    """Add what the sites have kept in their folders as the table `at_home`, only in memory."""
    from compute.studies.reports.train import compare_sites

    table = ResultTable((), ())
    for site, folder in homes:
        if own := StudyJournal(folder, saved.id).read_comparison():
            rows = [*table.rows, *((site.name, *row) for row in own.rows)]
            table = ResultTable(("site", *own.columns), rows)
    if not table.rows:
        return saved
    blocks = [*saved.report.blocks, replace(compare_sites(table), note=_AT_HOME)]
    result = replace(saved.result, tables={**saved.result.tables, "at_home": table})
    return replace(saved, result=result, report=replace(saved.report, blocks=blocks))
