"""A contributor registers through a node's real RPC."""

from dataclasses import replace
from pathlib import Path

import pytest
import trio

from compute.contributor import registration
from compute.contributor.agent import Agent, Policy
from compute.contributor.registration import WorkerOffer, register
from compute.models.local_data import LocalData
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import ComputeParameters
from p2p_aios.sdk.client import Client
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.compute import JobKind, RetireWorker, WorkerCondition
from p2p_aios.types.genesis import chain_id
from p2p_aios.units import AIOS, Amount, Epoch
from tests.rpc.serving import Served, serving
from tests.rpc.world import ALICE, FUNDS, GENESIS, VALIDATOR, make_blocks

POLICY = Policy(chain_id(GENESIS), Amount(AIOS), (JobKind.TRAIN,))


def agent_of(key: KeyPair, folder: Path, data: LocalData, policy: Policy = POLICY) -> Agent:
    return Agent(key, policy, data, folder, None)


async def enter(agent: Agent, served: Served, client: Client, offer: WorkerOffer) -> None:
    """Register on a chain that makes blocks."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(served.backend.run)
        with trio.fail_after(20):
            await register(agent, client, offer)
        nursery.cancel_scope.cancel()


async def test_the_offer_reaches_the_chain_with_the_least_fee(
    tmp_path: Path, tiny_data: LocalData
) -> None:
    agent = agent_of(ALICE, tmp_path, tiny_data)
    async with serving() as served, Client(served.url) as client:
        await enter(agent, served, client, WorkerOffer(home=None, capacity=3))
        (worker,) = await client.workers()
        params = GENESIS.params
        assert (worker.address, worker.home) == (ALICE.address, VALIDATOR.address)
        assert (worker.capacity, worker.kinds, worker.submitters) == (3, (JobKind.TRAIN,), ())
        assert worker.bond == params.worker_bond_min
        fee = FUNDS - worker.bond - (await client.account(ALICE.address)).balance
        assert params.fee_base <= fee <= params.fee_base + 2000 * params.fee_per_byte


async def test_the_bond_is_the_one_that_the_chain_asks_now(
    tmp_path: Path, tiny_data: LocalData
) -> None:
    bond, params = Amount(2 * GENESIS.params.worker_bond_min), GENESIS.params
    dearer = schema.encode(ComputeParameters(bond, params.window_blocks_max))
    vote = AdoptChapter(Edition("compute", 5, dearer), Epoch(2))
    async with serving() as served, Client(served.url) as client:
        await served.backend.act((VALIDATOR, vote))
        assert await client.params() == params
        await make_blocks(served.backend, 2 * params.epoch_blocks)
        assert await client.params() == replace(params, worker_bond_min=bond)
        await enter(agent_of(ALICE, tmp_path, tiny_data), served, client, WorkerOffer(None, 1))
        assert [worker.bond for worker in await client.workers()] == [bond]


async def test_a_listed_offer_is_left_alone(tmp_path: Path, tiny_data: LocalData) -> None:
    agent, offer = agent_of(ALICE, tmp_path, tiny_data), WorkerOffer(None, capacity=2)
    async with serving() as served, Client(served.url) as client:
        await enter(agent, served, client, offer)
        with trio.fail_after(20):
            await register(agent, client, offer)
        assert not served.backend.waiting
        assert (await client.account(ALICE.address)).nonce == 1


async def test_who_lost_its_place_is_told(
    tmp_path: Path,
    tiny_data: LocalData,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(registration, "PLACE_S", 0.01)
    agent = agent_of(ALICE, tmp_path, tiny_data)
    async with serving() as served, Client(served.url) as client:
        await enter(agent, served, client, WorkerOffer(None, capacity=2))
        with trio.move_on_after(0.2) as waited:
            await registration.watch_place(agent, client)
        assert waited.cancelled_caught, "it is listed"
        await served.backend.act((ALICE, RetireWorker()))
        with trio.fail_after(20):
            await registration.watch_place(agent, client)
    assert "no longer registered" in caplog.text


async def test_a_fee_beyond_the_owners_limit_is_final(tmp_path: Path, tiny_data: LocalData) -> None:
    stingy = replace(POLICY, fee_max=Amount(1))
    async with serving() as served, Client(served.url) as client:
        with pytest.raises(Invalid) as caught, trio.fail_after(20):
            await register(
                agent_of(ALICE, tmp_path, tiny_data, stingy), client, WorkerOffer(None, 1)
            )
        assert caught.value.code == "fee_over_limit"


async def test_before_the_first_block_it_asks_for_coins(tmp_path, tiny_data):
    poor = agent_of(KeyPair.from_secret(b"\x34" * 32), tmp_path, tiny_data)
    async with serving() as served, Client(served.url) as client:
        with pytest.raises(Invalid, match=r"funds_insufficient.*aios tx send"):
            await registration.try_register(poor, client, WorkerOffer(None, 1))


async def test_an_absent_node_is_asked_again(
    tmp_path: Path, tiny_data: LocalData, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[Client] = []
    status = Client.status

    async def counted(client: Client) -> object:
        asked.append(client)
        if len(asked) == 3:
            raise Invalid("asked_thrice", "no further try can help")
        return await status(client)

    monkeypatch.setattr(Client, "status", counted)
    monkeypatch.setattr(registration, "RETRY_S", 0.01)
    async with Client("http://127.0.0.1:1") as client:
        with pytest.raises(Invalid, match="asked_thrice"), trio.fail_after(20):
            await register(agent_of(ALICE, tmp_path, tiny_data), client, WorkerOffer(None, 1))
    assert len(asked) == 3


async def test_a_worker_that_ends_says_whether_the_chain_knows(
    tmp_path, tiny_data, caplog, monkeypatch
):
    async def stop(client):
        caplog.clear()
        await registration.report_stop(agent, client)
        return caplog.text

    monkeypatch.setattr(registration, "STOPPING_S", 60)
    caplog.set_level("INFO", registration.__name__)
    agent = agent_of(ALICE, tmp_path, tiny_data)
    async with serving() as served, Client(served.url) as client:
        await make_blocks(served.backend, 1)
        assert "is off; it is no longer registered" in await stop(client)
        await enter(agent, served, client, WorkerOffer(None, 1))
        assert "is off; the chain is told" in await stop(client)
        await make_blocks(served.backend, 1)
        assert (await client.workers())[0].condition is WorkerCondition.STOPPED
    async with Client(served.url, tries=1) as client:
        assert "is off; the chain was not told" in await stop(client)
