"""Short connections: opened once, closed after use, and never into somebody's private network."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from p2p_aios.errors import Unavailable
from p2p_aios.network.identity import PeerAddress
from p2p_aios.network.scopes import Scope
from p2p_aios.network.visits import AWAY_S, VISIT_S, Visits

OPEN, CLOSED = (PeerAddress(name, f"/ip4/1.1.1.1/tcp/1/p2p/{name!r}") for name in (b"open", b"no"))


class Outside:
    """A host that reaches only some peers."""

    def __init__(self, listen: str = "/ip4/0.0.0.0/tcp/1", *peers: str) -> None:
        self.config = SimpleNamespace(listen=(listen,), peers=peers)
        self.remotes: list[str] = []
        """Of known peers."""
        self.dialled: list[bytes] = []
        self.connected: set[bytes] = set()

    def is_connected(self, peer: bytes) -> bool:
        return peer in self.connected

    def is_known(self, peer: bytes) -> bool:
        return peer == b"known"

    def connections(self) -> list[Any]:
        return [SimpleNamespace(peer=b"known", remote=remote) for remote in self.remotes]

    async def dial(self, address: PeerAddress) -> None:
        self.dialled.append(address.peer)
        self.scope = address.scope
        if address.peer == CLOSED.peer:
            raise Unavailable("dial_failed", "no")
        self.connected.add(address.peer)

    async def disconnect(self, peer: bytes) -> None:
        self.connected.discard(peer)


async def test_connections_end_when_nobody_uses_them(
    autojump_clock: trio.testing.MockClock,
) -> None:
    assert autojump_clock.autojump_threshold == 0
    host: Any = Outside()
    visits = Visits(host)
    host.connected.add(b"there before")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(visits.run)
        for _ in range(4):
            await visits.connect([OPEN, CLOSED, PeerAddress(b"there before", "")])
            await trio.sleep(VISIT_S / 2)
        assert host.connected == {b"open", b"there before"}
        assert host.dialled.count(b"open") == 1
        assert host.dialled.count(b"no") == 2 * VISIT_S / AWAY_S
        await trio.sleep(2 * VISIT_S)
        assert host.connected == {b"there before"}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("own", "address", "is_allowed"),
    [
        ("/ip4/0.0.0.0/tcp/1", "/ip4/1.1.1.1/tcp/1", True),
        ("/ip4/0.0.0.0/tcp/1", "/ip4/10.0.0.1/tcp/22", False),
        ("/ip4/1.1.1.1/tcp/1", "/ip4/127.0.0.1/tcp/22", False),
        ("/ip4/127.0.0.1/tcp/1", "/ip4/127.0.0.1/tcp/2", True),
        ("/ip4/0.0.0.0/tcp/1", "/dnsaddr/localhost/tcp/22", False),
        ("/ip4/0.0.0.0/tcp/1", "/ip4/1.1.1.1/tcp/22/ip4/127.0.0.1/p2p/peer", False),
        ("/ip4/0.0.0.0/tcp/1", "/ip6/2600::1/ip4/127.0.0.1/tcp/22", False),
    ],
)
def test_strangers_cannot_send_a_node_everywhere(own: str, address: str, is_allowed: bool) -> None:
    host: Any = Outside(own)
    assert Visits(host).allows(PeerAddress(b"x", address)) is is_allowed


async def test_a_name_on_the_chain_must_lead_as_far_as_the_network_reaches() -> None:
    host: Any = Outside()
    named = PeerAddress(b"x", "/dns4/localhost/tcp/22")
    assert Visits(host).allows(named)
    await Visits(host).connect([named])
    assert host.scope is Scope.WORLD


@pytest.mark.parametrize(
    ("peers", "remotes", "widest"),
    [
        ([], ["192.168.1.2:1"], Scope.LOCAL),
        (["/ip4/192.168.1.2/tcp/1/p2p/x"], [], Scope.LOCAL),
        (["/ip4/192.168.1.2/tcp/1/p2p/x"], ["1.1.1.1:1"], Scope.WORLD),
        (["/dns4/example.org/tcp/1/p2p/x"], [], Scope.WORLD),
        (["/dns4/neighbour/tcp/1/p2p/x"], ["10.0.0.1:1"], Scope.LOCAL),
        (["/ip4/127.0.0.1/tcp/1/p2p/x"], ["127.0.0.1:1"], Scope.MACHINE),
    ],
)
def test_the_addresses_of_known_peers_tell_how_far_a_network_reaches(
    peers: list[str], remotes: list[str], widest: Scope
) -> None:
    """Not the own one: behind a router, a node of the Internet listens on a private address."""
    host: Any = Outside("/ip4/10.0.0.5/tcp/1", *peers)
    host.remotes = remotes
    named = ["/ip4/127.0.0.1/tcp/22", "/ip4/10.0.0.1/tcp/22", "/ip4/1.1.1.1/tcp/22"]
    allowed = [Visits(host).allows(PeerAddress(b"x", address)) for address in named]
    assert allowed == [scope >= widest for scope in Scope]
