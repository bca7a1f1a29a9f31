"""Models for tests: trained in one place, or on a chain in one process."""

from dataclasses import replace

import numpy as np
import trio

from compute.cli.model.saving import ModelRequest, save_model
from compute.contributor.local_data import LocalData
from compute.contributor.training import train_update
from compute.exact.parameters import read_model, write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.export.families import family_of
from compute.export.manifest import base_of_features
from compute.export.model import TrainedModel
from compute.features.fit import fit_features
from compute.features.transform import transform_labelled
from p2p_aios.ledger.lookup import read_task
from p2p_aios.sdk import Client
from p2p_aios.types.learning import RevealUpdate
from p2p_aios.types.model import ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import ZERO_HASH
from testnet.solo.rounds import open_round
from tests.compute.features.samples import customers
from tests.compute.lesson import blob_of, commit, examine
from tests.rpc.serving import serving
from tests.rpc.world import TASK, WORKER, make_blocks, open_tasks

PLAN = TrainingPlan(8, 16, 100_000_000)
TRAIN, TEST = customers(300), customers(120, seed=1)
FEATURES = fit_features(TRAIN, "plan").document
SPEC = ModelSpec(ModelKind.MLP, (FEATURES.width, 8, 3))


def data_of(features, table):
    rows = transform_labelled(features, table)
    return LocalData(rows.x, rows.y)


def train(features, spec, table, plan=PLAN):
    """Without a chain."""
    base = read_model(base_of_features(spec, features.cid), spec)
    update = train_update(spec, plan, base, data_of(features, table), b"")
    return TrainedModel(features, family_of(spec), base + update)


async def play_round(solo, task, number, data):
    """WORKER trains on `data`, and the validator judges it."""
    opened = await open_round(solo, task, number)
    with solo.chain.state() as state:
        spec = read_task(state, task).spec
    base = read_model(blob_of(solo, opened.base), spec.model)
    update = solo.blobs.put(write_parameters(train_update(spec.model, spec.plan, base, data, b"")))
    await solo.act((WORKER, commit(solo, task, number, WORKER, update)))
    await solo.act((WORKER, RevealUpdate(task, number, update, ZERO_HASH)))
    await examine(solo, task, number)


def export(folder, spec=SPEC, modules=frozenset()):
    """A folder with its rounds. The last one has wrong labels, and ends in the third epoch."""

    async def run():
        async with serving() as served, Client(served.url) as client:
            solo, data, test = served.backend, data_of(FEATURES, TRAIN), data_of(FEATURES, TEST)
            task = replace(
                TASK,
                model=spec,
                plan=PLAN,
                base=solo.blobs.put(base_of_features(spec, FEATURES.cid)),
                test_shard=solo.blobs.put(write_shard(make_shard(test.x, test.y))),
                test_rows=len(test.y),
            )
            (id,) = await open_tasks(solo, task)
            for number, rows in enumerate((data, data, replace(data, y=np.roll(data.y, 1)))):
                await play_round(solo, id, number, rows)
            await make_blocks(solo, 70)
            # The base model of a module does not follow from the features.
            request = ModelRequest(id, FEATURES, modules, trusts_features=bool(spec.module))
            await save_model(client, request, folder, with_rounds=True)
            return await client.checkpoint()

    return trio.run(run)
