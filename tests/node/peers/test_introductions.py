"""Who is introduced to whom, with which address, and who is believed."""

from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.discovery import Discovery
from p2p_aios.network.host import PeerConnection
from p2p_aios.network.identity import format_peer, parse_address, peer_id_of
from p2p_aios.network.peers import ADDRESSES_PER_PEER_MAX, ConfiguredPeers
from p2p_aios.node.peers.introductions import Introductions

OWN, MEMBER, OTHER, STRANGER, FRIEND = (peer_id_of(bytes([number]) * 32) for number in range(1, 6))


class Host:
    """As much of the host as introductions need. It records to whom the node would connect."""

    peer = OWN
    config = NetworkConfig(bytes(32), bytes(32), discovers=True)

    def __init__(self, hosts: dict[bytes, str]) -> None:
        self.hosts = hosts

    def connections(self) -> list[PeerConnection]:
        return [
            PeerConnection(peer, "inbound", None, f"{host}:4001")
            for peer, host in self.hosts.items()
        ]

    def is_known(self, peer: bytes) -> bool:
        return peer != STRANGER

    def set_known(self, *_: Any) -> None:
        pass

    def serve(self, *_: Any) -> None:
        pass

    def dialled(self, _: bytes) -> None:
        return None

    def is_foreign(self, _: bytes) -> bool:
        return False


def address(peer: bytes, host: str = "0.0.0.0") -> str:
    return f"/ip4/{host}/tcp/9645/p2p/{format_peer(peer)}"


def introductions(*configured: str, **hosts: str) -> Introductions:
    """Connected to a member and a stranger, by default in the same local network."""
    host: Any = Host(
        {MEMBER: "192.0.2.7", STRANGER: "192.0.2.7"}
        | {
            {"member": MEMBER, "stranger": STRANGER, "friend": FRIEND}[name]: at
            for name, at in hosts.items()
        }
    )
    peers = ConfiguredPeers(host, configured)
    network: Any = SimpleNamespace(peer=OWN, host=host, peers=peers, discovery=Discovery(host))
    committee: Any = SimpleNamespace(peers=frozenset({OWN, MEMBER, OTHER}))
    return Introductions(network, committee)


NEAR = (address(OTHER, "192.0.2.9"), address(STRANGER, "192.0.2.8"))


def test_only_members_are_introduced() -> None:
    known = introductions(*NEAR)
    assert known.introduce(STRANGER, [address(STRANGER)]).addresses == NEAR[:1]


def test_a_member_is_known_by_the_address_from_which_it_came() -> None:
    known = introductions(*NEAR)
    known.introduce(MEMBER, [address(MEMBER)])
    assert address(MEMBER, "192.0.2.7") in known.introduce(STRANGER, []).addresses


def test_a_member_cannot_speak_for_another() -> None:
    known = introductions(*NEAR)
    known.introduce(MEMBER, [address(OTHER, "198.51.100.1")])
    assert known.introduce(STRANGER, []).addresses == NEAR[:1]


def test_nobody_outside_learns_private_addresses() -> None:
    known = introductions(*NEAR, stranger="1.1.1.1")
    known.introduce(MEMBER, [address(MEMBER)])
    assert known.introduce(STRANGER, []).addresses == ()


def test_a_private_member_is_not_introduced() -> None:
    known = introductions(*NEAR)
    known._network.discovery.book.set_private(OTHER, True)
    assert known.introduce(STRANGER, []).addresses == ()


def test_a_member_can_announce_a_name() -> None:
    known, named = introductions(), f"/dns4/localhost/tcp/9645/p2p/{format_peer(MEMBER)}"
    known.introduce(MEMBER, [named])
    assert known.introduce(STRANGER, []).addresses == (named,)


async def dialled(known: Introductions, answers: dict[bytes, Sequence[str]]) -> list[str]:
    """The addresses of OTHER to which the node would connect after these answers."""

    async def ask(peer: bytes) -> Sequence[str]:
        return answers.get(peer, ())

    known._ask = ask  # type: ignore[method-assign]
    await known._find_missing()
    return [each.address for each in known._network.peers._learned.get(OTHER, ())]


@pytest.mark.parametrize(
    ("teller", "named", "is_believed"),
    [
        ("1.0.0.1", "1.1.1.1", True),
        ("1.0.0.1", "10.0.0.1", False),
        ("1.0.0.1", "127.0.0.1", False),
        ("10.0.0.2", "10.0.0.1", True),
        ("10.0.0.2", "127.0.0.1", False),
        ("127.0.0.1", "127.0.0.1", True),
    ],
)
async def test_nobody_can_send_the_node_into_the_network_of_its_operator(
    teller: str, named: str, is_believed: bool
) -> None:
    """A connected peer could once name a printer as the address of a missing member."""
    there = address(OTHER, named)
    found = await dialled(introductions(member=teller), {MEMBER: [there]})
    assert found == ([there] if is_believed else [])


async def test_lies_do_not_displace_the_address_at_which_a_member_was_reached() -> None:
    known, right = introductions(), address(OTHER, "192.0.2.5")
    book = known._network.discovery.book
    book.reach(parse_address(right), lambda _: True)
    for number in range(20):
        book.hear(parse_address(address(OTHER, f"192.0.2.{100 + number}")), f"liar {number}")
    named = address(OTHER, "192.0.2.6")
    assert (await dialled(known, {MEMBER: [named]}))[:2] == [right, named]


async def test_strangers_are_not_asked() -> None:
    assert await dialled(introductions(), {STRANGER: [address(OTHER, "192.0.2.1")]}) == []


async def test_a_liar_cannot_hide_a_member() -> None:
    """With many wrong addresses, it once drove out the right one, also from the configuration."""
    known = introductions(address(OTHER, "192.0.2.9"), friend="192.0.2.3")
    lies = [address(OTHER, f"192.0.2.{number}") for number in range(20, 60)]
    right = address(OTHER, "192.0.2.5")
    found = await dialled(known, {MEMBER: lies, FRIEND: [right]})
    assert right in found
    assert len(found) == 2 <= ADDRESSES_PER_PEER_MAX
    peers = known._network.peers
    assert peers.addresses_of(OTHER) == (address(OTHER, "192.0.2.9"),)
    await peers.forget(OTHER)
    assert OTHER in peers.configured(), "the operator has named it"
