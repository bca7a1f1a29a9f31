"""Servers of the DHT are strangers: what they answer costs a bounded amount of work."""

from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from libp2p.kad_dht.pb.kademlia_pb2 import Message
from multiaddr import Multiaddr

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Unavailable
from p2p_aios.network.providers import (
    ADDRESSES_MAX,
    AT_ONCE,
    CLOSEST,
    LOCAL_PROTOCOL,
    NAME_BYTES_MAX,
    PROTOCOL,
    ROUNDS_MAX,
    ProviderRecords,
    _read_addresses,
    _Search,
)
from p2p_aios.network.scopes import Scope
from p2p_aios.network.visits import Visits

CID = cid_of(b"a file")


@pytest.mark.parametrize(
    ("address", "scope", "is_used"),
    [
        ("/ip4/1.1.1.1/tcp/4001", Scope.WORLD, True),
        ("/ip4/10.0.0.1/tcp/22", Scope.WORLD, False),
        ("/ip4/127.0.0.1/tcp/22", Scope.LOCAL, False),
        ("/ip4/127.0.0.1/tcp/4001", Scope.MACHINE, True),
        ("/ip4/1.1.1.1/udp/4001/quic-v1", Scope.MACHINE, False),
        ("/dns4/example.org/tcp/4001", Scope.MACHINE, False),
    ],
)
def test_nobody_can_send_the_node_into_private_networks(
    address: str, scope: Scope, is_used: bool
) -> None:
    given = [b"garbage", Multiaddr(address).to_bytes()]
    assert _read_addresses(given, scope) == ((address,) if is_used else ())


async def test_huge_names_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    """To write a peer id of 250 KB in base58 takes a minute. The node would not vote."""
    host: Any = SimpleNamespace(connections=list, speaks=lambda *_: True)
    records, huge = ProviderRecords(host, Visits(host)), bytes(NAME_BYTES_MAX + 1)
    length = bytes([len(huge) & 0x7F | 0x80, len(huge) >> 7])
    named = b"\xa5\x03" + length + huge
    address = Multiaddr("/ip4/1.1.1.1/tcp/1").to_bytes()
    assert _read_addresses([address, address + named], Scope.WORLD) == ("/ip4/1.1.1.1/tcp/1",)

    async def answer(*_: object, **__: object) -> Any:
        await trio.lowlevel.checkpoint()
        message = Message()
        message.providerPeers.add(id=huge, addrs=[address])
        message.closerPeers.add(id=huge, addrs=[address])
        return message

    monkeypatch.setattr(records, "_send", answer)
    search = _Search(b"key", {b"server": ()})
    await records._ask(search, b"server", Message.GET_PROVIDERS)
    assert (search.servers, search.providers) == ({b"server": ()}, {})


@pytest.mark.parametrize(
    ("remotes", "is_near"), [(["10.0.0.9:1"], True), ([], False), (["unknown"], False)]
)
async def test_a_server_that_has_left_names_no_private_addresses(
    monkeypatch: pytest.MonkeyPatch, remotes: list[str], is_near: bool
) -> None:
    """Otherwise it would answer, leave, and so send the node into the network of its operator."""
    connections = [SimpleNamespace(peer=b"server", remote=remote) for remote in remotes]
    host: Any = SimpleNamespace(connections=lambda: connections, speaks=lambda *_: True)
    records = ProviderRecords(host, Visits(host))

    async def answer(*_: object, **__: object) -> Any:
        await trio.lowlevel.checkpoint()
        message, address = Message(), Multiaddr("/ip4/10.0.0.1/tcp/22")
        message.providerPeers.add(id=b"provider", addrs=[address.to_bytes()])
        return message

    monkeypatch.setattr(records, "_send", answer)
    search = _Search(b"key", {b"server": ()})
    await records._ask(search, b"server", Message.GET_PROVIDERS)
    assert bool(search.providers[b"provider"]) is is_near


def test_few_addresses_of_a_peer_are_tried() -> None:
    many = [Multiaddr(f"/ip4/1.1.1.{number}/tcp/1").to_bytes() for number in range(1, 200)]
    assert len(_read_addresses(many, Scope.WORLD)) == ADDRESSES_MAX


async def test_a_search_ends_although_each_server_names_new_ones(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    host: Any = SimpleNamespace(
        peer=b"own",
        connections=lambda: [SimpleNamespace(peer=b"first", remote="1.1.1.1:1")],
        speaks=lambda _, protocol: protocol == PROTOCOL,
    )
    records, asked, names = ProviderRecords(host, Visits(host)), list[bytes](), count()

    async def answer(server: bytes, *_: object, is_answered: bool = False) -> Any:
        asked.append(server)
        await trio.lowlevel.checkpoint()
        if len(asked) % 3 == 0:
            raise Unavailable("request_timed_out", "no")
        message = Message()
        for _ in range(5 * CLOSEST):
            message.closerPeers.add(id=b"%d" % next(names))
        return message if is_answered else None

    monkeypatch.setattr(records, "_send", answer)
    search = await records._search(CID, Message.FIND_NODE)
    assert len(asked) == len(set(asked)) <= 1 + AT_ONCE * (ROUNDS_MAX - 1)
    assert len(search.closest()) == CLOSEST


@pytest.mark.parametrize(
    ("remote", "offered", "used"),
    [
        ("10.0.0.9:1", {LOCAL_PROTOCOL}, {LOCAL_PROTOCOL}),
        ("127.0.0.1:1", {LOCAL_PROTOCOL, PROTOCOL}, {LOCAL_PROTOCOL, PROTOCOL}),
        ("1.1.1.1:1", {LOCAL_PROTOCOL, PROTOCOL}, {PROTOCOL}),
        ("1.1.1.1:1", {LOCAL_PROTOCOL}, set()),
    ],
)
async def test_a_kubo_nearby_gets_records_for_the_local_dht(monkeypatch, remote, offered, used):
    host: Any = SimpleNamespace(
        peer=b"own",
        connections=lambda: [SimpleNamespace(peer=b"kubo", remote=remote)],
        speaks=lambda _, protocol: protocol in offered,
    )
    records, told = ProviderRecords(host, Visits(host)), set()

    async def answer(_server, search, message, **_):
        if message.type == Message.ADD_PROVIDER:
            told.add(search.protocol)
        return Message()

    monkeypatch.setattr(records, "_send", answer)
    monkeypatch.setattr(records, "_own_addresses", lambda _: [])
    assert await records.provide(CID) == bool(used) == records.is_reachable
    assert (told, records.is_public) == (used, PROTOCOL in used)
