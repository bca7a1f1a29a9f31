"""A worker in an operator's cluster gets its confidential parts past the node's gateway."""

import json
from contextlib import closing
from functools import partial

import trio

from compute.batch.calculating import answer_rows
from compute.batch.encryption import PartCipher, encrypt_model
from compute.contributor.orders import ProvenOrders
from compute.contributor.registration import WorkerOffer, register
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.running import follow_chain
from compute.contributor.trust import ChainSource
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.lookup import read_job
from p2p_aios.sdk.client import Client
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import ZERO_HASH
from tests.compute.contributor.test_hand_back_routes import (
    SocketGateway,
    contact,
    finish,
    in_cluster,
)
from tests.compute.contributor.test_standalone import CAROL, hurry, open_rig  # noqa: F401
from tests.compute.export.training import TEST
from tests.compute.verify.test_accusations import table_task
from tests.jobs.orders import PAYMENT, WINDOW, order_evaluation
from tests.rpc.world import ALICE, VALIDATOR


async def order_part(solo, task, rows):
    key = JobKey.generate()
    model = encrypt_model(key, task.spec, task.blobs)
    part = EnginePart(model.spec, len(rows), ZERO_HASH, 0)
    part = key.address(part, CAROL.address, CAROL.public_key, await solo.transit.node(), 64)
    cipher = PartCipher(part, key.part_key(solo.chain.chain_id, ALICE.address, part))
    blobs = (cipher.encrypt_rows(key, task.spec, rows), *model.blobs)
    cids = tuple([await solo.transit.put(blob) for blob in blobs])
    (id,) = await solo.act(
        (ALICE, SubmitJob(JobKind.BATCH, cids, encode_part(part), PAYMENT, WINDOW))
    )
    return id, cipher


async def test_only_public_work_passes_the_gateway(tmp_path, monkeypatch):
    async def note(gateway, request, *arguments, **options):
        asked.add(request.kind)
        return await ask(gateway, request, *arguments, **options)

    ask, asked, task = SocketGateway.ask, set(), table_task()
    monkeypatch.setattr(SocketGateway, "ask", note)
    rows = [json.dumps(row, default=str).encode() for row in TEST.to_pylist()]
    async with (
        open_rig(tmp_path) as rig,
        in_cluster(rig) as agent,
        Client(rig.urls[0]) as client,
        trio.open_nursery() as nursery,
    ):
        source = ChainSource(rig.urls[0], None, agent.chain_id, tmp_path)
        follow = partial(follow_chain, is_behind_gateway=True)
        nursery.start_soon(follow, agent, ProvenOrders(source), NodeContact(source, CAROL))
        nursery.start_soon(register, agent, client, WorkerOffer(VALIDATOR.address, 8))
        await rig.until(lambda: contact(rig))
        with closing(agent.pool):
            for _ in range(2):  # Node and worker take turns with the nonces.
                id, cipher = await order_part(rig.solo, task, rows)
                assert await finish(rig, order_evaluation(rig.solo)) == []
                await rig.until(lambda id=id: rig.read(read_job, id).receipt)
                output = await rig.solo.transit.fetch(id, rig.read(read_job, id).receipt.output)
                assert output == cipher.encode_results(
                    answer_rows(task.spec, task.blobs, rows, None)
                )
        nursery.cancel_scope.cancel()
    assert asked == {JobKind.EVALUATE}
