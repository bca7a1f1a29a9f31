"""The network of a training: its folder, its parameters, and the task as it goes there.

Nobody is far away, and nothing else happens on it. So blocks come fast, and a round ends as soon as
all have answered. Its windows are long, so that a slow machine loses no round.
"""

import shlex
import sys
from dataclasses import replace
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.parquet as pq
import trio

from compute.features.document import FeaturesDocument
from compute.features.transform import inputs_of, transform_labelled
from compute.models.local_data import LocalData, write_prepared
from compute.planning.checks import is_by_order
from compute.planning.task import make_task
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.params import PRESETS, Params
from p2p_aios.progress import ProgressEvent
from p2p_aios.system.terminal import join_lines
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.workload import evaluation_work
from p2p_aios.units import Address, Millis
from testnet.ensemble.logs import tail
from testnet.ensemble.readiness import LOG_LINES
from testnet.ensemble.state import is_supervised, read_state
from testnet.folder.creation import Wish, create, usual_batches
from testnet.folder.governance import VOTING_S
from testnet.folder.layout import Layout, Plan, invite
from testnet.trials.preparation import PreparedTraining
from testnet.trials.request import note

BLOCK_MS: Final = 100
"""For each validator, up to the usual half second: an empty block costs each about 10 ms."""
LIGHT_WORK: Final = 5 * 10**8
"""Multiplications for one pass over all rows. With fewer, a round mostly waits for blocks, so a
single validator makes them twice as fast. That also halves the times below."""
EPOCH_BLOCKS: Final = 6000
"""Standing work, rewards and a proof of the committee come once in an epoch. Most trainings end
before the first."""
TRAINING_BLOCKS: Final = 24 * 3600 * 1000 // BLOCK_MS
"""For training one update: at least a day."""
ANSWER_BLOCKS: Final = 10 * 60 * 1000 // BLOCK_MS
"""For each other step of a round: at least ten minutes."""
CONSENT: Final = ("--protection", "none", "--any-partner")
"""The least that the contributors accept. They apply the protection of the task."""
RESTARTS_MAX: Final = 2
WATCH_S: Final = 1.0


def create_network(layout: Layout, prepared: PreparedTraining, voting_s: float = VOTING_S) -> Plan:
    """Make the folder, with the table of each contributor. Raises as `create`; OSError."""
    request, tables = prepared.request, [part.table for part in prepared.parts]
    features = prepared.planned.features
    is_prepared = is_by_order(features)
    options = [*CONSENT, "--device", request.device]
    if request.wishes.function:
        options += ["--allow-function", request.wishes.function]
    wish = Wish(
        nodes=request.validators,
        workers=len(tables),
        has_ray=request.ray or request.keep is not None,
        modules=request.code[:1],
        params=_params_for(prepared),
        worker_options=tuple(
            (*options, *(() if is_prepared else _reading_of(table))) for table in tables
        ),
        search_path=search_path() if request.code else (),
        voting_s=voting_s,
        bases=_bases_of(features),
        batches=None if request.keep is None else usual_batches(_bases_of(features)),
    )
    layout.root.mkdir(mode=0o700, parents=True, exist_ok=True)
    plan = create(layout, wish)
    for worker, table in zip(plan.workers, tables, strict=True):
        folder = layout.worker(worker.name)
        if is_prepared:
            rows = transform_labelled(features, table)
            with (folder / "data.npz").open("wb") as file:
                write_prepared(file, LocalData(rows.x, rows.y, rows.groups), features.cid)
        else:
            pq.write_table(table, folder / "data.parquet")
    return plan


def addresses_of(layout: Layout, plan: Plan) -> tuple[Address, ...]:
    """Of the contributors."""
    files = (layout.worker(worker.name) / "key.pem" for worker in plan.workers)
    return tuple(load_keystore(file, None).address for file in files)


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


async def watch_processes(layout: Layout) -> None:
    """Until cancelled. Without it, a round would wait a day for a contributor that is gone.

    Raises Unavailable(`testnet_failed`).
    """
    while is_supervised(layout):
        state = read_state(layout)
        for service in state.services if state else ():
            if service.restarts > RESTARTS_MAX:
                raise Unavailable(
                    "testnet_failed",
                    join_lines(
                        f"{service.name} has ended {service.restarts} times, perhaps for lack of "
                        f"memory (status {service.exit_status}); its last lines:",
                        *tail(layout.log(service.name), LOG_LINES),
                    ),
                )
        await trio.sleep(WATCH_S)
    raise Unavailable("testnet_failed", "the network was stopped during its work")


def _bases_of(features: FeaturesDocument) -> tuple[str, ...]:
    if (base := inputs_of(features).base) is None:
        return ()
    from compute.pretrained.bases import find_base

    return (base.name or str(find_base(base).folder),)


def _params_for(prepared: PreparedTraining) -> Params:
    preset, request, plan = PRESETS["fast"], prepared.request, prepared.planned
    interval_ms = min(preset.block_interval_ms, BLOCK_MS * request.validators)
    is_brief = request.validators == 1 and request.keep is None and not request.code
    if is_brief and evaluation_work(plan.content.model, sum(plan.rows)) < LIGHT_WORK:
        interval_ms //= 2
    return replace(
        preset,
        block_interval_ms=Millis(interval_ms),
        epoch_blocks=EPOCH_BLOCKS,
        window_blocks_max=TRAINING_BLOCKS,
    )


def _reading_of(table: pa.Table) -> list[str]:
    """What is text in the whole file must stay text in a part of it."""
    return [f"--text={field.name}" for field in table.schema if field.type == pa.string()]


def search_path() -> tuple[str, ...]:
    """Where this process finds modules. The installation comes first, so nothing can hide it."""
    folders = [Path(entry).absolute() for entry in sys.path]
    homes = (sys.prefix, sys.base_prefix)
    folders.sort(key=lambda folder: not any(map(folder.is_relative_to, homes)))
    return tuple(dict.fromkeys(map(str, folders)))


def describe_kept(layout: Layout, plan: Plan) -> ProgressEvent:
    if not is_supervised(layout):
        return note(f"the network has stopped; {layout.root} has copies of your rows")
    where = f"--dir {shlex.quote(str(layout.root))}"
    text = join_lines(
        f"the network keeps running; {invite(plan)}",
        f'eval "$(aios testnet env {where})" lets the other commands use it',
        f"`aios testnet down {where}` stops it; its folder has copies of your rows",
    )
    return ProgressEvent("kept", text, {"folder": str(layout.root), "rpc": plan.nodes[0].url})
