"""Models for tests: trained in one place, or on a chain in one process."""

from dataclasses import replace

import numpy as np
import trio

from compute.exact.parameters import read_model, write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.export.model import AllowedFamily, TrainedModel
from compute.features.encoding import encode_features
from compute.features.transform import transform_labelled
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.sdk.models import export_model
from compute.training.local import train_update
from p2p_aios.ledger.lookup import read_task
from p2p_aios.sdk import Client
from p2p_aios.solo.rounds import open_round
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.learning import RevealUpdate
from p2p_aios.types.model import ModelKind, ModelSpec, TrainingPlan
from p2p_aios.types.protection import DEFAULT_PROTECTION, NO_PROTECTION
from p2p_aios.units import ZERO_HASH
from tests.compute.features.samples import customers, fit_features
from tests.compute.lesson import blob_of, commit, examine
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, TASK, WORKER, make_blocks

PLAN = TrainingPlan(8, 16, 100_000_000)
TRAIN, TEST = customers(300), customers(120, seed=1)
FEATURES = fit_features(TRAIN, "plan").document
SPEC = ModelSpec(ModelKind.MLP, (FEATURES.width, 8, 3))


def data_of(features, table):
    rows = transform_labelled(features, table)
    return LocalData(rows.x, rows.y)


def train(features, spec, table, plan=PLAN):
    """Without a chain."""
    base = initial_parameters(spec, features.cid)
    update = train_update(spec, plan, base, data_of(features, table), b"")
    return TrainedModel(features, AllowedFamily(spec), base + update)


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


async def register_worker(solo):
    """WORKER trains for ALICE, with any protection."""
    bond, served = solo.chain.params.worker_bond_min, (ALICE.address,)
    offer = RegisterWorker(solo.key.address, 2, (JobKind.TRAIN,), bond, served)
    await solo.act((WORKER, replace(offer, protection=NO_PROTECTION)))


async def train_on_chain(solo, spec=SPEC, features=FEATURES, is_wrong=False, **terms):
    """A task of three rounds for WORKER, who must be registered. The last has wrong labels.

    is_wrong: all have.
    """
    data, test = data_of(features, TRAIN), data_of(features, TEST)
    if is_wrong:
        data = replace(data, y=np.zeros_like(data.y))
    task = replace(
        TASK,
        model=spec,
        plan=PLAN,
        base=solo.blobs.put(write_parameters(initial_parameters(spec, b""))),
        test_shard=solo.blobs.put(write_shard(make_shard(test.x, test.y))),
        test_rows=len(test.y),
        name="plans",
        features=solo.blobs.put(encode_features(features)),
        protection=DEFAULT_PROTECTION,
    )
    (id,) = await solo.act((ALICE, replace(task, **terms)))
    for number, rows in enumerate((data, data, replace(data, y=np.roll(data.y, 1)))):
        await play_round(solo, id, number, rows)
    return id


def export(
    folder, spec=SPEC, modules=frozenset(), features=FEATURES, documents=(), warnings=(), **terms
):
    """A folder with its rounds, from the third epoch. Returns a checkpoint."""

    async def run():
        async with serving() as served, Client(served.url) as client:
            await register_worker(served.backend)
            for document in documents:
                served.backend.blobs.put(document)
            id = await train_on_chain(served.backend, spec, features, **terms)
            await make_blocks(served.backend, 70)
            await export_model(
                client, id, folder, allow_modules=modules, with_rounds=True, warnings=warnings
            )
            return await client.checkpoint()

    return trio.run(run)
