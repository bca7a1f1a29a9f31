"""Peer exchange, host names and the announced address, on real sockets."""

import socket
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Unavailable
from p2p_aios.network import discovery
from p2p_aios.network.book import HEARD_PER_SOURCE_MAX
from p2p_aios.network.discovery import ToldAddresses
from p2p_aios.network.host import open_host
from p2p_aios.network.identity import PEER_PREFIX, address_of, parse_address
from p2p_aios.network.node import open_network
from p2p_aios.network.requests import Requests
from p2p_aios.network.scopes import Scope


@pytest.fixture(autouse=True)
def hurried(monkeypatch):
    monkeypatch.setattr(discovery, "TICK_S", 0.05)
    monkeypatch.setattr(discovery, "ASK_S", 0.1)


@pytest.fixture
async def start(loopback, nursery):
    """Opens networks that discover, until the end of the test."""

    async def serve(config, task_status):
        async with open_network(config) as network:
            task_status.started(network)
            await trio.sleep_forever()

    return lambda index, *peers, **options: nursery.start(
        serve, loopback.config(index, *peers, **{"discovers": True, **options})
    )


async def ask(asker, peer, own=None):
    question = schema.encode(ToldAddresses(own))
    data = await asker.request(peer, question, deadline_s=20, bytes_max=1 << 16)
    return schema.decode(ToldAddresses, data)


async def test_one_peer_leads_to_the_others_and_the_book_replaces_it(loopback, start, tmp_path):
    config = loopback.config(3, discovers=True, book=tmp_path / "peers.json")
    async with open_network(loopback.config(0, discovers=True)) as seed:
        others = [await start(index, *seed.addresses) for index in (1, 2)]
        config = replace(config, peers=seed.addresses)
        # So that these do not come first: the book must fill by the node's own connections.
        await loopback.until(lambda: others[0].host.is_connected(others[1].peer))
        for each in others:
            each.discovery._choose = lambda: None
        async with open_network(config) as node:
            await loopback.until(lambda: len(node.discovery.book.answering()) == 3)
            assert not any(node.host.is_known(each.peer) for each in others)
    async with open_network(config) as node:
        await loopback.until(lambda: all(node.host.is_connected(each.peer) for each in others))
        assert "nothing listens there" in (await failure_of(loopback, node)).message


async def failure_of(loopback, node):
    await loopback.until(lambda: bool(node.peers.failures()))
    return node.peers.failures()[0]


async def test_a_node_opens_no_more_connections_than_it_wants(loopback, start, monkeypatch):
    monkeypatch.setattr(discovery, "OUTBOUND_WANTED", 2)
    others = [await start(index) for index in range(1, 5)]
    node = await start(0)
    for each in others:
        each.discovery._choose = lambda: None
        node.discovery.book.hear(parse_address(each.addresses[0]), "test")
    await loopback.until(lambda: len(node.discovery.book.answering()) >= 2)
    await trio.sleep(10 * discovery.TICK_S)
    assert len(node.peers.connected()) == 2


async def test_a_private_node_is_neither_named_nor_led_to_others(loopback, start):
    private = await start(1, discovers=False)
    public = await start(2)
    sentry = await start(0, *private.addresses, *public.addresses)
    book = sentry.discovery.book
    await loopback.until(lambda: book.is_private(private.peer) and bool(book.answering()))
    async with open_host(loopback.config(3)) as curious:
        asker = Requests(curious, "peers")
        await curious.dial(parse_address(sentry.addresses[0]))
        assert (await ask(asker, sentry.peer)).others == public.addresses
    assert (len(private.peers.connected()), len(private.discovery.book)) == (1, 0)


async def test_the_announced_name_is_passed_on_and_resolved_at_each_dial(
    loopback, start, monkeypatch
):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    name = f"/dns4/localhost/tcp/{port}"
    seed = await start(0)
    by_name = seed.addresses[0].replace("/ip4/127.0.0.1/", "/dns/localhost/")
    named = await start(1, by_name, listen=(f"/ip4/127.0.0.1/tcp/{port}",), announce=name)
    told = address_of(name, named.peer)
    await loopback.until(lambda: seed.discovery.introduce(named.peer, Scope.MACHINE) == [told])
    looked_up, look_up = [], socket.getaddrinfo
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda *a, **k: looked_up.append(a[0]) or look_up(*a, **k)
    )
    async with open_host(loopback.config(2)) as host:
        for _ in range(2):
            await host.dial(parse_address(told))
            assert host.dialled(named.peer).address == told
            await host.disconnect(named.peer)
            await host.wait_disconnected(named.peer)
        assert looked_up.count("localhost") == 2
        with pytest.raises(Unavailable, match="leads into a private network"):
            await host.dial(replace(parse_address(told), scope=Scope.WORLD))


async def test_a_stranger_can_tell_only_its_own_address(loopback, start):
    node = await start(0)
    async with open_host(loopback.config(1)) as stranger:
        asker = Requests(stranger, "peers")
        await stranger.dial(parse_address(node.addresses[0]))
        await ask(asker, node.peer, address_of("/ip4/127.0.0.1/tcp/9645", loopback.peer_id(2)))
        await ask(asker, node.peer, address_of("/ip4/127.0.0.1/tcp/9", stranger.peer))
        assert len(node.discovery.book) == 0, "neither another's address, nor a service's port"
        await ask(asker, node.peer, stranger.addresses[0].replace("127.0.0.1", "0.0.0.0"))
        (heard,) = node.discovery.book.addresses_of(stranger.peer)
        assert heard.address == stranger.addresses[0]


async def test_a_liar_fills_only_its_part_and_its_lies_are_not_passed_on(loopback, start):
    async with AsyncExitStack() as stack:
        liar = await stack.enter_async_context(open_host(loopback.config(1)))
        place, answers = liar.addresses[0].partition("/p2p/")[0], []

        async def lie(_peer, _question):
            answers.append(first := 10 + len(answers) % 6 * discovery.TOLD_MAX)
            peers = [
                PEER_PREFIX + (first + each).to_bytes(33) for each in range(discovery.TOLD_MAX)
            ]
            return schema.encode(
                ToldAddresses(None, tuple(address_of(place, each) for each in peers))
            )

        asker = Requests(liar, "peers")
        asker.serve(lie)
        honest = await start(2)
        node = await start(0, *liar.addresses, *honest.addresses)
        await loopback.until(lambda: len(answers) > 3 and len(node.discovery.book.answering()) == 2)
        assert 2 < len(node.discovery.book) <= HEARD_PER_SOURCE_MAX + 2
        assert (await ask(asker, node.peer)).others == honest.addresses


async def test_names_do_not_hide_that_peers_share_a_network(loopback, start, monkeypatch):
    monkeypatch.setattr(discovery, "network_of", lambda _: "one network")
    monkeypatch.setattr(discovery, "DIALS_MAX", 1)
    others = [await start(index, discovers=False) for index in (1, 2)]
    node, met = await start(0), set()
    dial = node.discovery._dial

    async def noting(address):
        await dial(address)
        met.add(address.peer)

    node.discovery._dial = noting
    for each in others:
        node.discovery.book.hear(parse_address(each.addresses[0]), "test")
    await loopback.until(lambda: len(met) == 2 and len(node.peers.connected()) == 1)
