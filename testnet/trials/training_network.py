"""The network of a training: its folder, its parameters, and the task as it goes there.

A round ends as soon as all have answered. Its windows are long, so that a slow machine loses none.
"""

from dataclasses import replace
from typing import Final

import pyarrow as pa
import pyarrow.parquet as pq

from compute.contributor.config import SiteData
from compute.features.api import inputs_of, transform_labelled
from compute.features.document import FeaturesDocument, is_by_order
from compute.models.local_data import LocalData, write_prepared
from compute.planning.api import make_task
from p2p_aios.params import Params
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.workload import evaluation_work
from p2p_aios.units import Address, Millis
from testnet.folder.creation import Wish, create, usual_batches
from testnet.folder.governance import VOTING_S
from testnet.folder.layout import Layout, Plan
from testnet.folder.sites import site_of, write_site
from testnet.trials.network import (
    BLOCK_MS,
    quick_params,
    search_path,
)
from testnet.trials.preparation import PreparedTraining

LIGHT_WORK: Final = 5 * 10**8
"""Multiplications for one pass over all rows. With fewer, a round mostly waits for blocks, so a
single validator makes them twice as fast. That also halves the times below."""
TRAINING_BLOCKS: Final = 24 * 3600 * 1000 // BLOCK_MS
"""For training one update: at least a day."""
ANSWER_BLOCKS: Final = 10 * 60 * 1000 // BLOCK_MS
"""For each other step of a round: at least ten minutes."""


def create_network(layout: Layout, prepared: PreparedTraining, voting_s: float = VOTING_S) -> Plan:
    """Make the folder, with the table of each contributor. Raises as `create`; OSError."""
    request, tables = prepared.request, [part.table for part in prepared.parts]
    features = prepared.planned.features
    wish = Wish(
        nodes=request.validators,
        workers=len(tables),
        has_ray=request.ray or request.keep is not None,
        modules=request.code[:1],
        params=_params_for(prepared),
        has_tables=True,
        search_path=search_path() if request.code else (),
        voting_s=voting_s,
        bases=_bases_of(features),
        batches=None if request.keep is None else usual_batches(_bases_of(features)),
    )
    layout.root.mkdir(mode=0o700, parents=True, exist_ok=True)
    plan = create(layout, wish)
    for worker, table in zip(plan.workers, tables, strict=True):
        folder, reading = layout.worker(worker.name), TableOptions()
        if is_by_order(features):
            rows = transform_labelled(features, table)
            with (folder / "data.npz").open("wb") as file:
                write_prepared(file, LocalData(rows.x, rows.y, rows.groups), features.cid)
        else:
            pq.write_table(table, folder / "data.parquet")
            # What is text in the whole file must stay text in a part of it.
            texts = (field.name for field in table.schema if field.type == pa.string())
            reading = TableOptions(text=tuple(texts))
        config = site_of(layout, plan, worker)
        # They demand no protection of their own, and apply that of the task.
        consent = replace(config.consent, dp_sgd=None, partners=None)
        consent = replace(consent, modules=frozenset(request.code), device=request.device)
        data = SiteData.of(layout.worker_table(worker.name), reading)
        write_site(layout, replace(config, data=data, consent=consent))
    return plan


def local_task(prepared: PreparedTraining, addresses: tuple[Address, ...]) -> SubmitTask:
    """A round needs all contributors, because the user expects a model of all tables. A masked
    one goes on without those that its terms let drop out."""
    return make_task(
        prepared.planned,
        addresses,
        seats=len(addresses),
        updates_min=len(addresses) if prepared.planned.masking is None else 1,
        commit_blocks=TRAINING_BLOCKS,
        reveal_blocks=ANSWER_BLOCKS,
        attest_blocks=ANSWER_BLOCKS,
    )


def _bases_of(features: FeaturesDocument) -> tuple[str, ...]:
    if (base := inputs_of(features).base) is None:
        return ()
    from compute.pretrained.api import find_base

    return (base.name or str(find_base(base).folder),)


def _params_for(prepared: PreparedTraining) -> Params:
    request, plan = prepared.request, prepared.planned
    params = replace(quick_params(request.validators), window_blocks_max=TRAINING_BLOCKS)
    is_brief = request.validators == 1 and request.keep is None and not request.code
    if is_brief and evaluation_work(plan.content.model, sum(plan.rows)) < LIGHT_WORK:
        return replace(params, block_interval_ms=Millis(params.block_interval_ms // 2))
    return params
