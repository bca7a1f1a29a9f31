"""Whole nodes find each other again, and say what is wrong if they cannot."""

import json
import logging
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.network import discovery
from p2p_aios.network.dialing import turned_away
from p2p_aios.network.identity import format_peer, parse_address
from p2p_aios.network.node import open_network
from p2p_aios.node.config import NetworkSection, NodeConfig, NodeSection, RpcSection
from p2p_aios.node.diagnosis import checkup, progress
from p2p_aios.node.diagnosis.connections import check_connections
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.metrics import Metrics
from p2p_aios.sdk import Client
from tests.live.node_cluster import Member, _serve, open_cluster
from tests.node.founders import key
from tests.releases import last
from tests.releases.old_program import unpack_release

PEER = "16Uiu2HAm1U99Za9VHJDMTtrqctrXSk27n6KaCfXSUwVzLDV2NpTX"
OLD_PEER = """
import os, sys, trio
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.node import open_network

async def main():
    config = NetworkConfig(b"\\x05" * 32, bytes.fromhex(sys.argv[1]), discovers=True)
    async with open_network(config) as network:
        penalties = []
        network.host.penalize = lambda *told: penalties.append(told)
        # One write, so one read: an unbuffered print sends the end of the line by itself.
        os.write(1, network.addresses[0].encode())
        await trio.to_thread.run_sync(sys.stdin.readline)
        os.write(1, b"%d" % len(penalties))

trio.run(main)
"""


@pytest.fixture(autouse=True)
def hurried(monkeypatch):
    monkeypatch.setattr(checkup, "LOOK_S", 0.1)
    monkeypatch.setattr(checkup, "ABILITIES_S", 0.1)
    monkeypatch.setattr(discovery, "TICK_S", 0.1)


async def start(cluster, name, keys, network, founders=None):
    folder = cluster.folder / name
    member = Member(name, folder, keys)
    config = NodeConfig(NodeSection(folder, folder, folder), network, RpcSection("127.0.0.1:0"))
    serve = partial(_serve, member, config, founders or cluster.founders)
    member.serving = await cluster.nursery.start(serve)
    return member


def problems_of(member):
    found = {each.code: each for each in member.parts.problems.current()}
    return {code: each for code, each in found.items() if code not in ("disk_low", "clock_wrong")}


async def aios(tmp_path, *words):
    command = [Path(sys.executable).with_name("aios"), *map(str, words)]
    home = {"AIOS_HOME": str(tmp_path / "home")}
    return await trio.run_process(command, capture_stdout=True, check=False, env=home)


async def test_validators_find_each_other_although_their_only_peer_is_off(tmp_path, monkeypatch):
    async with open_cluster(tmp_path) as cluster:
        founders = cluster.founders
        # Hosts of their own, so that no other socket takes their ports during the restart.
        listens = [f"/ip4/127.0.25.{seat + 1}/tcp/0" for seat in range(4)]

        async def validator(seat, peers, announce=None):
            keys = NodeKeys(founders.peer(seat), founders.validators[seat])
            network = NetworkSection(listens[seat], peers, announce)
            member = await start(cluster, f"validator-{seat}", keys, network)
            listens[seat] = member.parts.network.addresses[0].partition("/p2p/")[0]
            return member

        first = await validator(0, ())
        seed = first.parts.network.addresses
        # Nobody can connect to the last one, as behind a NAT.
        starts = [partial(validator, seat, seed) for seat in (1, 2)]
        starts.append(partial(validator, 3, seed, "/ip4/127.0.25.9/tcp/9645"))
        others = [await each() for each in starts]
        await cluster.until(
            lambda: all(len(m.parts.network.committee.joined()) == 3 for m in others)
        )
        await cluster.until(lambda: all(m.height > 0 and not problems_of(m) for m in others))
        await cluster.until(lambda: len(others[2].parts.network.discovery.book.answering()) == 3)
        # A validator that has never voted would wait for all the others after its restart.
        await cluster.until(lambda: not any(m.parts.voting.core.is_silent for m in others))
        await cluster.until(lambda: all(m.parts.voting.core.view > 5 for m in others))
        for member in (first, *others):
            await cluster.stop(member)

        monkeypatch.setattr(progress, "QUIET_S", 1.0)
        one, two = await starts[0](), await starts[1]()
        await cluster.until(lambda: len(one.parts.network.committee.joined()) == 1)
        await cluster.until(lambda: "2 of 4" in str(problems_of(one).get("cut_off")))
        told = problems_of(one)["cut_off"].message
        assert "50 %" in told
        assert format_address(founders.validators[0].address) in told
        height, three = max(one.height, two.height), await starts[2]()
        await cluster.until(lambda: min(m.height for m in (one, two, three)) >= height + 3)
        await cluster.until(lambda: not problems_of(one))


async def test_a_wrong_genesis_is_named_by_status_log_metrics_and_doctor(
    tmp_path, caplog, monkeypatch
):
    caplog.set_level(logging.INFO, "p2p_aios.node.diagnosis")
    async with open_cluster(tmp_path, 1) as cluster:
        founders, lone = cluster.founders, await cluster.start_validator(0)
        wrong = replace(founders, params=replace(founders.params, epoch_blocks=41))
        (address,) = lone.parts.network.addresses
        mistaken = address.replace(format_peer(lone.parts.network.peer), PEER)
        network = NetworkSection("/ip4/127.0.0.1/tcp/0", (address, mistaken))
        keys = NodeKeys(key("lost"), key("unregistered"))
        lost = await start(cluster, "lost", keys, network, wrong)
        await cluster.until(lambda: {"wrong_chain", "wrong_peer_id"} <= problems_of(lost).keys())
        async with Client(lost.serving.url) as client:
            status = await client.status()
        assert (status.peers, status.problems[0].is_fatal) == (0, True)
        for part in (founders.chain_id[:8].hex(), wrong.chain_id[:8].hex(), address[-53:]):
            assert part in problems_of(lost)["wrong_chain"].message
        assert caplog.text.count("problem=wrong_chain") == 1
        assert b'aios_problem{code="wrong_chain"} 1.0' in Metrics(lost.parts).text()
        shown = await aios(tmp_path, "node", "status", "--rpc", lost.serving.url)
        assert shown.stdout.startswith(b"PROBLEM wrong_chain: ")
        await cluster.until(lambda: lone.height > 0 and not problems_of(lone))
        with monkeypatch.context() as patch:
            patch.setattr(progress.ChainProgress, "is_quiet", True)
            await trio.sleep(3 * checkup.LOOK_S)
            assert "no_peers" not in problems_of(lost)
        await cluster.stop(lost)

        (tmp_path / "genesis.json").write_text(json.dumps(schema.to_json(wrong.genesis)))
        (tmp_path / "node.toml").write_text(
            '[node]\ngenesis = "genesis.json"\ndata = "lost"\npeer_key = "peer.pem"\n'
            f'[network]\nlisten = "{network.listen}"\npeers = {json.dumps(network.peers)}\n'
            '[rpc]\nlisten = "127.0.0.1:0"\n'
        )
        ran = await aios(tmp_path, "doctor", "--config", tmp_path / "node.toml", "--json")
        found = [each for each in json.loads(ran.stdout) if each["subject"] == "peers"]
        assert [each["detail"].partition(":")[0] for each in found] == [
            "wrong_chain",
            "wrong_peer_id",
        ]

        right = await start(cluster, "mended", keys, replace(network, peers=(address,)))
        await cluster.until(lambda: problems_of(right).keys() == {"validator_unregistered"})
        assert (right.height > 0, lone.parts.network.host.penalties.bans) == (True, 0)


async def test_a_peer_of_the_last_release_tells_its_chain_and_finds_no_fault(
    loopback, nursery, tmp_path
):
    config = loopback.config(0, discovers=True)
    command = [sys.executable, "-c", OLD_PEER, config.chain_id.hex()]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    run = partial(trio.run_process, command, cwd=unpack_release(last.COMMIT, tmp_path), **pipes)
    old = await nursery.start(run)
    address = (await old.stdout.receive_some()).decode()
    other = loopback.config(1, address, discovers=True, chain_id=bytes(32))
    async with open_network(replace(config, peers=(address,))) as node, open_network(other) as lost:
        await loopback.until(lambda: len(node.discovery.book.answering()) == 1)
        await loopback.until(lambda: any(check_connections(lost, is_stuck=True)))
        (problem,) = check_connections(lost, is_stuck=True)
        assert f"follows chain {config.chain_tag}" in problem.message
        await old.stdin.send_all(b"\n")
        assert await old.stdout.receive_some() == b"0"


@pytest.mark.parametrize(("tag", "codes"), [(None, ["peers_refuse"]), ("own", [])])
def test_a_refusal_lasts_through_the_moment_of_the_next_handshake(tag, codes):
    network, address = Mock(), parse_address(f"/ip4/192.0.2.1/tcp/1/p2p/{PEER}")
    host, peers = network.host, network.peers
    host.connections = peers.connected = lambda: [address]
    host.config.chain_tag, host.chain_of, host.is_foreign = "own", lambda _: tag, lambda _: False
    peers.failures = lambda: [turned_away(address)]
    assert [problem.code for problem in check_connections(network, is_stuck=True)] == codes
