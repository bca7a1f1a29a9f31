"""The nodes of the founders of closed and private networks, with consensus over real sockets."""

import time
from dataclasses import replace

import pytest
import trio

from p2p_aios.ledger.chapters import CLOSED_EDITIONS
from p2p_aios.ledger.membership.records import is_removed, member_record
from p2p_aios.ledger.state import State
from p2p_aios.node.config import NetworkSection, NodeConfig, NodeSection, RpcSection
from p2p_aios.node.founding import encode_document, make_charter, make_entry
from p2p_aios.node.genesis import ValidatorKeys
from p2p_aios.node.identity import ENTRY_FILE, NodeKeys
from p2p_aios.node.peers import gate
from p2p_aios.node.run import serve_node
from p2p_aios.types.membership import DecideMembership
from tests.live.rpc_here import open_rpc_here
from tests.live.test_private_peers import PRIVATE, until
from tests.node.founders import ALICE, PARAMS, Founders


def found(count, chapters):
    params, rich = replace(PARAMS, epoch_blocks=120), tuple(Founders(count).validators)
    return Founders(count, params, int(time.time()) * 1000, rich, chapters=chapters)


async def start(nursery, founders, seat, folder, others=()):
    config = NodeConfig(
        NodeSection(folder, folder, folder, validator_key=folder / "validator.pem"),
        NetworkSection("/ip4/127.0.0.1/tcp/0", tuple(it.network.addresses[0] for it in others)),
        RpcSection("127.0.0.1:0"),
    )
    keys = NodeKeys(founders.peer(seat), founders.validators[seat])
    return (await nursery.start(serve_node, config, founders.genesis, keys, open_rpc_here)).parts


def read(node, function, key):
    with node.chain.state() as reader:
        return function(State(reader), key.address)


async def test_a_founder_of_a_closed_network_gets_the_name_of_its_entry(tmp_path):
    founders = found(1, CLOSED_EDITIONS)
    keys = ValidatorKeys(owner=ALICE, validator=founders.validators[0], peer=founders.peer(0))
    charter = replace(make_charter("test", "fast", 1, is_closed=True), params=PARAMS)
    entry = make_entry(keys, charter, "North Clinic", "/ip4/127.0.0.1/tcp/1")
    (tmp_path / ENTRY_FILE).write_bytes(encode_document(entry))
    async with trio.open_nursery() as nursery:
        node = await start(nursery, founders, 0, tmp_path)
        await until(lambda: read(node, member_record, node.key).name == "North Clinic")
        nursery.cancel_scope.cancel()


@pytest.mark.slow
async def test_a_removal_does_not_stop_the_chain_while_another_node_is_off(tmp_path, monkeypatch):
    founders, nodes = found(5, PRIVATE), []
    monkeypatch.setattr(gate, "STALL_S", 1e9)
    async with trio.open_nursery() as nursery:
        for seat in range(4):
            nodes.append(await start(nursery, founders, seat, tmp_path / str(seat), nodes))
        first, *_, gone = nodes
        for node in nodes:
            for_removal = DecideMembership((gone.key.address,), False)
            await node.transactions.submit_own(node.key, for_removal)
        await until(lambda: read(first, is_removed, gone.key))
        await until(lambda: not first.network.host.is_connected(gone.network.peer))
        monkeypatch.setattr(gate, "STALL_S", 1.0)
        height = first.chain.tip.height
        await until(lambda: first.chain.tip.height > height + 4)
        nursery.cancel_scope.cancel()
