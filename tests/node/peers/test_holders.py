"""Readers are led to the providers that the chain names, and ask nobody else without need."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, fragment_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.lookup import read_validator
from p2p_aios.ledger.storage.records import FILES
from p2p_aios.network.identity import format_peer, parse_address, peer_id_of
from p2p_aios.node.peers.holders import Holders, find_column
from p2p_aios.node.peers.searching import ASKED_S_MAX, Search, Speeds
from p2p_aios.types.request import BlobSize, HasBlob, decode_request, encode_response
from p2p_aios.types.storage import FragmentMap, map_bytes_max
from p2p_aios.units import Hash
from tests.ledger.storage.columns import Cloud
from tests.ledger.world import ALICE, VALIDATORS, World, cid, key

CID = cid_of(b"wanted")


def chain_of(world: World) -> Any:
    """As much of a chain as readers of the state need."""

    @contextmanager
    def state() -> Iterator[Any]:
        yield world.state

    return SimpleNamespace(state=state)


def make_map(rows: int, columns: int) -> FragmentMap:
    return FragmentMap(
        tuple(tuple(sha256(b"%d %d" % (r, c)) for c in range(columns)) for r in range(rows))
    )


@pytest.mark.parametrize("columns", [1, 7, 23, 24, 32])
@pytest.mark.parametrize("rows", [1, 23, 24, 255, 256])
def test_the_column_of_each_fragment_is_found_without_decoding(rows: int, columns: int) -> None:
    map_ = make_map(rows, columns)
    encoded = schema.encode(map_)
    for row in (0, rows - 1):
        found = [find_column(encoded, root, columns) for root in map_.rows[row]]
        assert found == [*range(columns)]
    assert find_column(encoded, Hash(bytes(32)), columns) is None


def test_the_chain_leads_to_the_provider_of_each_fragment() -> None:
    world = World()
    cloud = Cloud(world, [*VALIDATORS[:3], key("no validator")])
    cloud.offer()
    deal = cloud.order(ALICE)
    cloud.live(6)

    holders, map_ = Holders(chain_of(world)), make_map(30, 4)
    map_cid = cid("map of file")
    pledges = [read_validator(world.state, each.holder) for each in cloud.deal(deal).columns]
    known = [None if each is None else each.peer_id for each in pledges]
    assert known.count(None) == 1
    assert holders.find(map_cid) == {each: set() for each in known if each is not None}
    fragments = [fragment_cid(root) for root in map_.rows[17]]
    assert [holders.find(each) for each in fragments] == [{}] * 4, "the map is not known yet"
    assert holders.map_limit(map_cid) == map_bytes_max(1, 4), "not what strangers like to send"
    assert holders.map_limit(fragments[0]) == holders.map_limit(cid("no file")) == 0
    holders.remember(map_cid, schema.encode(map_))
    places = [{} if each is None else {each: set()} for each in known]
    assert [holders.find(each) for each in fragments] == places
    file = world.state.pop(FILES.prefix + map_cid)
    assert [holders.find(each) for each in fragments] == [{}] * 4
    holders.remember(map_cid, schema.encode(replace(map_, owner=ALICE.address)))
    assert [holders.find(each) for each in fragments] == places, "nobody can hide the owner's deal"
    world.state[FILES.prefix + map_cid] = file
    provider = cloud.keys[3]
    node = f"/ip4/127.0.0.1/tcp/1/p2p/{format_peer(peer_id_of(provider.secret))}"
    terms = replace(cloud.provider(provider).offer, node=node)
    assert world.do((provider, terms)) == ("ok",)
    address = parse_address(node)
    lost = fragments[known.index(None)]
    assert holders.find(lost) == {address.peer: {address}}
    assert holders.find(lost, [VALIDATORS[0].address]) != holders.find(lost), "the caller knows"


def test_what_a_contributor_has_made_is_at_its_home(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.node.peers.holders.HOMES_MAX", 2)
    world = World()

    holders, updates = Holders(chain_of(world)), [cid(f"update {number}") for number in range(3)]
    for update, validator in zip(updates, VALIDATORS, strict=False):
        holders.expect(update, validator.address)
    homes = [read_validator(world.state, validator.address) for validator in VALIDATORS[1:3]]
    expected = [{home.peer_id: set()} for home in homes if home is not None]
    assert [holders.find(update) for update in updates] == [{}, *expected]


def test_nobody_hides_the_providers_of_a_file_by_claiming_to_have_made_it() -> None:
    """A contributor may reveal the CID of somebody's file as its update."""
    world = World()
    cloud = Cloud(world, VALIDATORS[:4])
    cloud.offer()
    cloud.order(ALICE)
    cloud.live(6)
    holders, file = Holders(chain_of(world)), cid("map of file")
    providers = set(holders.find(file))
    assert len(providers) == 4
    holders.expect(file, VALIDATORS[0].address)
    assert set(holders.find(file)) == providers


def test_nobody_hides_the_address_of_a_provider_by_naming_its_peer_id() -> None:
    world = World()
    cloud = Cloud(world, VALIDATORS[:2])
    cloud.offer()
    peer = peer_id_of(ALICE.secret)
    nodes = [f"/ip4/203.0.113.{host}/tcp/1/p2p/{format_peer(peer)}" for host in (1, 2)]
    for provider, node in zip(cloud.keys, nodes, strict=True):
        world.last_id(provider, replace(cloud.provider(provider).offer, node=node))
    found = Holders(chain_of(world)).find(CID, [each.address for each in cloud.keys])
    assert found == {peer: {*map(parse_address, nodes)}}


class Crowd:
    """Connected peers. Some of them do not answer."""

    def __init__(self, having: set[bytes], silent: Collection[bytes] = ()) -> None:
        self._peers = [b"peer %02d" % number for number in range(12)]
        self.having, self.silent = having, silent
        self.asked: list[bytes] = []
        self.network: Any = SimpleNamespace(peers=self, requests=self, host=self)

    def connected(self) -> list[Any]:
        return [SimpleNamespace(peer=peer) for peer in self._peers]

    def is_known(self, peer: bytes) -> bool:
        return peer < b"peer 06"

    async def request(self, peer: bytes, payload: bytes, *, deadline_s: float, **_: int) -> bytes:
        assert decode_request(payload) == HasBlob(CID)
        self.asked.append(peer)
        await trio.sleep(deadline_s if peer in self.silent else 0.01)
        if peer in self.silent or peer not in self.having:
            raise Unavailable("blob_absent", "no")
        return encode_response(BlobSize(1))

    async def find(self, holders: set[bytes], speeds: Speeds | None = None) -> bytes | None:
        return await Search(self.network, speeds or Speeds(), CID, holders).next_peer()


async def test_only_the_holder_is_asked(autojump_clock: trio.testing.MockClock) -> None:
    assert autojump_clock.autojump_threshold == 0
    crowd = Crowd({b"peer 08"})
    assert await crowd.find({b"peer 08"}) == b"peer 08"
    assert crowd.asked == [], "it is asked for the blob itself"


async def test_peers_that_do_not_answer_cost_one_wait(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """Not one wait for each of them. A known peer is asked before unknown ones."""
    assert autojump_clock.autojump_threshold == 0
    silent = {b"peer %02d" % number for number in range(5)}
    crowd = Crowd({b"peer 05", b"peer 07"}, silent)
    begun_s = trio.current_time()
    assert await crowd.find(set()) == b"peer 05"
    assert trio.current_time() - begun_s < 2.5 * ASKED_S_MAX
    assert max(crowd.asked) == b"peer 05"


async def test_the_quickest_holder_comes_first_and_a_slow_one_last(
    autojump_clock: trio.testing.MockClock,
) -> None:
    assert autojump_clock.autojump_threshold == 0
    holders = {b"peer 07", b"peer 08", b"peer 09"}
    crowd, speeds = Crowd(holders), Speeds()
    speeds.note(b"peer 07", float("inf"))
    speeds.note(b"peer 08", 2.0)
    speeds.note(b"peer 09", 0.1)
    search = Search(crowd.network, speeds, CID, holders)
    assert [await search.next_peer() for _ in range(2)] == [b"peer 09", b"peer 08"]
    assert await search.next_peer() == b"peer 07"
    assert len(crowd.asked) == 9, "all others, before the slow one"
    assert await search.next_peer() is None
