"""A real node that gets more transactions than its chain finalizes, from clients or by gossip."""

from contextlib import asynccontextmanager

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.mempool import backlog
from p2p_aios.mempool.intake import MESSAGE_BYTES_MIN
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.node import open_network
from p2p_aios.network.topics import Topic, ValidationResult
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import TransactionBatch
from tests.live.node_cluster import open_cluster
from tests.node.founders import ALICE, BOB, FEE, FUNDS, key

PAY = Transfer(BOB.address, 7)


async def test_the_rest_is_refused_and_a_patient_client_loses_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "COUNT_MIN", 3)
    async with open_cluster(tmp_path, count=2) as cluster:
        # One of two founders: nothing becomes final.
        node = await cluster.start_validator(0)
        chain, sign = node.parts.chain, cluster.founders.transaction
        pays = [sign(chain, ALICE, PAY, nonce=nonce) for nonce in range(6)]
        raws = [each.raw for each in pays]
        async with Client(node.serving.url, tries=1) as hasty, Client(node.serving.url) as patient:
            assert await hasty.submit_all(raws[:3]) == [each.id for each in pays[:3]]
            assert [each.code for each in await hasty.submit_all(raws[3:])] == ["overloaded"] * 3
            with pytest.raises(Unavailable, match="try again later") as refusal:
                await hasty.submit(raws[3])
            assert refusal.value.traits == {Trait.AGAIN}
            gift = Transfer(ALICE.address, 1)
            dear = sign(chain, BOB, gift, fee=refusal.value.details["least"])
            assert await hasty.submit(dear.raw) == dear.id
            assert len(node.parts.transactions.mempool) == 4

            cheap = sign(chain, BOB, gift, nonce=1)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(patient.submit, cheap.raw)
                nursery.start_soon(patient.submit_all, raws[3:])
                await trio.sleep(1)
                await cluster.start_validator(1)
            await patient.wait(pays[-1].id)
            await patient.wait(cheap.id)
            fees = dear.body.fee + cheap.body.fee
            assert (await patient.account(BOB.address)).balance == FUNDS + 6 * 7 - 2 - fees


async def test_a_flood_by_gossip_waits_and_is_then_passed_on_as_it_came(tmp_path, monkeypatch):
    monkeypatch.setattr("p2p_aios.node.pool.transactions.GOSSIP_NODES", 1)
    monkeypatch.setattr(backlog, "COUNT_MIN", 3)
    async with open_cluster(tmp_path, count=2) as cluster:
        # One of two founders: nothing becomes final.
        node = await cluster.start_validator(0)
        chain, pool, sign = node.parts.chain, node.parts.transactions, cluster.founders.transaction
        pays = [sign(chain, ALICE, PAY, nonce=nonce) for nonce in range(12)]
        gift = sign(chain, BOB, Transfer(ALICE.address, 1))
        async with (
            open_peer(cluster, node, "flooder") as (flooder, _),
            open_peer(cluster, node, "neighbour") as (neighbour, heard),
        ):
            for low in range(0, len(pays), 3):
                await say(flooder, pays[low : low + 3])
            await cluster.until(lambda: pool.intake.deferred_bytes == 3 * MESSAGE_BYTES_MIN)
            await say(neighbour, [gift])
            await cluster.until(lambda: pool.intake.deferred_bytes == 4 * MESSAGE_BYTES_MIN)
            assert (pool.next_nonce(ALICE.address), pool.next_nonce(BOB.address)) == (3, 0)

            await cluster.start_validator(1)
            await cluster.until(lambda: node.balance(BOB.address) == FUNDS + 12 * 7 - 1 - FEE)
            origin = flooder.host.peer
            await cluster.until(lambda: [each.origin for each in heard].count(origin) == 4)
            assert not node.parts.network.host.penalties._records


@asynccontextmanager
async def open_peer(cluster, node, name):
    """A peer of the node alone, and the messages that it hears."""
    heard = []

    async def listen(message):
        heard.append(message)
        return ValidationResult.IGNORE

    own = node.parts.network
    config = NetworkConfig(key(name).secret, cluster.founders.chain_id, peers=own.addresses[:1])
    async with open_network(config) as peer:
        await peer.gossip.join(Topic.TRANSACTIONS, listen)
        await cluster.until(lambda: peer.host.peer in own.gossip.neighbours(Topic.TRANSACTIONS))
        await cluster.until(lambda: own.host.peer in peer.gossip.neighbours(Topic.TRANSACTIONS))
        yield peer, heard


async def say(peer, transactions):
    raws = tuple(each.raw for each in transactions)
    await peer.gossip.publish(Topic.TRANSACTIONS, schema.encode_as(TransactionBatch, raws))
