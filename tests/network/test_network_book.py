"""The address book under floods and lies, and on disk. Nothing is dialled here."""

from collections import Counter
from pathlib import Path
from random import Random

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.network import book as books
from p2p_aios.network.book import AddressBook, BookFile
from p2p_aios.network.identity import (
    PEER_PREFIX,
    PeerAddress,
    address_of,
    announced_address,
    read_told,
)
from p2p_aios.network.scopes import Scope


def at(number: int, host: str | None = None) -> PeerAddress:
    """By default, each peer has a network of its own."""
    peer = PEER_PREFIX + number.to_bytes(33)
    host = host or f"{11 + number // 256 % 80}.{number % 256}.0.1"
    return PeerAddress(peer, address_of(f"/ip4/{host}/tcp/9645", peer), Scope.WORLD)


def nobody(_: bytes) -> bool:
    return False


def draw(book: AddressBook, chance: Random, now_s: float = 0.0) -> PeerAddress | None:
    return book.draw(lambda _: True, chance, now_s, 300.0)


def test_a_flood_displaces_only_its_own_addresses():
    book = AddressBook()
    book.reach(at(1), nobody)
    book.hear(at(2), "honest")
    for number in range(100, 3000):
        book.hear(at(number), "liar")
    assert len(book) == 2 + books.HEARD_PER_SOURCE_MAX
    for number in range(100, 3000):
        book.hear(at(number), f"liar {number % 50}")
    assert len(book) == 1 + books.HEARD_MAX
    for number in (1, 2):
        book.hear(at(number, "9.9.9.9"), "liar")
        assert book.addresses_of(at(number).peer) == [at(number), at(number, "9.9.9.9")]


@pytest.mark.parametrize("seed", range(3))
def test_a_loud_source_gets_no_more_draws_than_a_quiet_one(seed):
    chance, drawn = Random(seed), Counter()
    for _ in range(200):
        book = AddressBook()
        book.reach(at(1), nobody)
        book.hear(at(2), "honest")
        for number in range(100, 130):
            book.hear(at(number), "liar")
        drawn[draw(book, chance)] += 1
    assert 70 < drawn[at(1)] < 130
    assert 30 < drawn[at(2)] < 70


def test_one_network_fills_few_places_and_a_known_peer_always_gets_one():
    book = AddressBook()
    for number in range(100):
        book.reach(at(number, f"9.9.{number}.1"), nobody)
    assert len(book) == books.REACHED_PER_NETWORK_MAX
    for number in range(100, 100 + books.REACHED_MAX):
        book.reach(at(number), nobody)
    assert len(book) == books.REACHED_MAX
    assert book.addresses_of(at(0).peer), "what answers does not give way to a stranger"
    member = at(5000, "9.9.0.2")
    book.reach(member, lambda peer: peer == member.peer)
    assert (book.addresses_of(member.peer), len(book)) == ([member], books.REACHED_MAX)


def test_an_address_that_fails_is_tried_less_often_and_only_a_heard_one_is_dropped():
    book, chance = AddressBook(), Random(0)
    book.reach(at(1), nobody)
    book.hear(at(2), "somebody")
    tries = Counter(draw(book, chance, now_s) for now_s in range(1000))
    assert tries[at(2)] == books.FAILURES_MAX
    assert 8 <= tries[at(1)] <= 11
    assert (len(book), book.answering()) == (1, {})
    book.reach(at(1), nobody)
    assert book.answering() == {at(1).peer: at(1)}


def test_a_full_book_outlasts_a_restart(tmp_path: Path):
    book, long = AddressBook(), "n" * 80
    for number in range(books.REACHED_MAX + books.HEARD_MAX):
        peer = at(number).peer
        named = PeerAddress(peer, address_of(f"/dns4/{long}{number}/tcp/1", peer), Scope.LOCAL)
        if number < books.REACHED_MAX:
            book.reach(named, nobody)
        else:
            book.hear(named, f"{number % 32:060}")
    book.set_private(at(1).peer, True)
    BookFile(tmp_path / "peers.json").write(book.saved())
    again = BookFile(tmp_path / "peers.json").read()
    assert (len(again), again.saved()) == (books.REACHED_MAX + books.HEARD_MAX, book.saved())


@pytest.mark.parametrize("data", [b"", b'{"addresses": [', b"[1]", b'{"private": ["0"]}', b"\xff"])
def test_a_damaged_file_is_only_a_warning(tmp_path: Path, caplog, data):
    (tmp_path / "peers.json").write_bytes(data)
    file = BookFile(tmp_path / "peers.json")
    book = file.read()
    assert (len(book), "is damaged" in caplog.text) == (0, True)
    book.reach(at(1), nobody)
    file.write(book.saved())
    assert len(BookFile(tmp_path / "peers.json").read()) == 1


def test_a_file_that_cannot_be_written_is_told_once(tmp_path: Path, caplog):
    file, book = BookFile(tmp_path / "gone" / "peers.json"), AddressBook()
    for number in range(3):
        book.reach(at(number), nobody)
        file.write(book.saved())
    assert caplog.text.count("cannot write") == 1


@pytest.mark.parametrize(
    "place",
    [
        "/ip4/127.0.0.1/tcp/1",
        "/ip4/10.0.0.1/tcp/1",
        "/ip4/1.1.1.1/tcp/1/ip4/127.0.0.1",
        "/dnsaddr/a",
    ],
)
def test_a_peer_in_the_internet_names_only_plain_public_addresses(place):
    assert read_told(address_of(place, at(1).peer), Scope.WORLD) is None
    assert read_told(at(1).address, Scope.WORLD) == at(1)


@pytest.mark.parametrize(
    "announce",
    ["", "a:1", "/ip4/0.0.0.0/tcp/1", "/dns/a/tcp/0", at(2).address, f"/dns/{'a' * 120}/tcp/1"],
)
def test_an_announced_address_must_be_of_use(announce):
    with pytest.raises(Invalid, match=r"network\.announce is"):
        announced_address(announce, at(1).peer)
    assert announced_address(at(1).address, at(1).peer) == at(1).address
