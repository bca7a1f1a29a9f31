"""Ranges of a trie against a sorted list, and every forged range against the same list."""

import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.trie import bulk, ranges
from p2p_aios.trie.bulk import update_records
from p2p_aios.trie.codec import PASH_CODEC, ROOT_KEY, STATE_CODEC, state_path
from p2p_aios.trie.nodes import root_hash
from p2p_aios.trie.ranges import FIRST_PATH, Record, prove_range, verify_range
from p2p_aios.units import Hash
from tests.examples import examples
from tests.trie.paths import update

LAST_PATH = b"\xff" * 32
PathOf = Callable[[bytes], bytes]


class Model:
    """A trie, and what it holds as a list."""

    def __init__(self, content: dict[bytes, bytes], path_of: PathOf = state_path) -> None:
        change = update_records(STATE_CODEC, {}.get, None, content, 1)
        self.nodes, self.reference = change.nodes, change.root
        self.root = root_hash(STATE_CODEC, change.root)
        self.path_of = path_of
        self.records: list[Record] = sorted(content.items(), key=lambda item: path_of(item[0]))

    def range(
        self, first: bytes, limit: int = 5, size: int = 10**6
    ) -> tuple[tuple[Record, ...], tuple[bytes, ...]]:
        return prove_range(
            STATE_CODEC,
            self.nodes.get,
            self.reference,
            first,
            records_max=limit,
            bytes_max=size,
        )

    def from_path(self, first: bytes) -> list[Record]:
        return [record for record in self.records if self.path_of(record[0]) >= first]

    def has(self, first: bytes, records: Sequence[Record], following: bytes | None) -> bool:
        """Whether that is what the trie holds from `first` on, and whether it ends there."""
        rest = self.from_path(first)
        if list(records) != rest[: len(records)]:
            return False
        return (following is not None) == (len(rest) > len(records))


def claims(model: Model, first: bytes, records: Sequence[Record], nodes: Sequence[bytes]) -> bool:
    """Whether the verifier accepts a range; it may accept what is true alone."""
    try:
        following = verify_range(STATE_CODEC, model.root, first, records, nodes)
    except Invalid:
        return False
    assert model.has(first, records, following), "a false range was accepted"
    return True


def padded(key: bytes) -> bytes:
    """A path that begins and ends as the key does: forks lie at the top and at the bottom."""
    return key[:2].ljust(2, b"\0") + bytes(28) + key[2:].ljust(2, b"\0")


@contextmanager
def narrow_paths() -> Iterator[None]:
    with patch.object(bulk, "state_path", padded), patch.object(ranges, "state_path", padded):
        yield


NARROW = st.lists(st.sampled_from([0x00, 0x01, 0x10, 0xFF]), min_size=4, max_size=4).map(bytes)
CONTENTS = st.dictionaries(NARROW, st.binary(max_size=3), max_size=24)


@examples(250)
@given(CONTENTS, NARROW, st.integers(1, 8), st.integers(0, 40))
def test_any_range_is_a_slice_of_the_content(
    content: dict[bytes, bytes], start: bytes, limit: int, size: int
) -> None:
    with narrow_paths():
        model, first = Model(content, padded), padded(start)
        records, nodes = model.range(first, limit, size)
        following = verify_range(STATE_CODEC, model.root, first, records, nodes)
        assert model.has(first, records, following)
        assert len(records) <= limit
        assert bool(records) == bool(model.from_path(first))
        assert len(records) < 2 or sum(len(k) + len(v) for k, v in records) <= size


@examples(300)
@given(CONTENTS, NARROW, st.integers(1, 8), st.data())
def test_no_forged_range_is_accepted(
    content: dict[bytes, bytes], start: bytes, limit: int, data: st.DataObject
) -> None:
    """Records and nodes from any range of this or a similar trie, cut, mixed, moved, repeated."""
    with narrow_paths():
        model, first = Model(content, padded), padded(start)
        other = Model({**content, data.draw(NARROW): b"new"}, padded)
        there = padded(data.draw(NARROW))
        all_records: list[Record] = []
        all_nodes: list[bytes] = []
        for each in (model.range(first, limit), model.range(there, limit), other.range(first)):
            all_records += each[0]
            all_nodes += each[1]
        records, nodes = model.range(first, limit)
        if all_records and data.draw(st.booleans()):
            records = tuple(data.draw(st.lists(st.sampled_from(all_records), max_size=9)))
        if all_nodes and data.draw(st.booleans()):
            nodes = tuple(data.draw(st.lists(st.sampled_from(all_nodes), max_size=9)))
        claims(model, data.draw(st.sampled_from([first, there])), records, nodes)


def hashed_content(count: int) -> dict[bytes, bytes]:
    rng = random.Random(count)
    return {b"key %d" % number: rng.randbytes(rng.randrange(50)) for number in range(count)}


def read_all(model: Model, limit: int) -> list[Record]:
    found: list[Record] = []
    first: bytes | None = FIRST_PATH
    while first is not None:
        records, nodes = model.range(first, limit)
        assert len(nodes) <= 2 * 64 + 1
        first = verify_range(STATE_CODEC, model.root, first, records, nodes)
        found += records
    return found


@pytest.mark.parametrize("count", [0, 1, 2, 17, 300])
def test_ranges_join_to_the_whole_trie(count: int) -> None:
    model = Model(hashed_content(count))
    assert all(read_all(model, limit) == model.records for limit in (1, 7, 1000))


Forgery = Callable[[list[Record], list[bytes]], tuple[list[Record], list[bytes]]]
FORGERIES: dict[str, Forgery] = {
    "drop the first": lambda records, nodes: (records[1:], nodes),
    "drop one inside": lambda records, nodes: (records[:3] + records[4:], nodes),
    "drop all": lambda _, nodes: ([], nodes),
    "add one": lambda records, nodes: (sort([*records, (b"stranger", b"")]), nodes),
    "change a value": lambda records, nodes: (
        [(key, value + b"!" * (at == 4)) for at, (key, value) in enumerate(records)],
        nodes,
    ),
    "change the last value": lambda records, nodes: (
        [*records[:-1], (records[-1][0], b"!")],
        nodes,
    ),
    "change a key": lambda records, nodes: (sort([(b"other", records[2][1]), *records[3:]]), nodes),
    "exchange two values": lambda records, nodes: (
        [(records[0][0], records[1][1]), (records[1][0], records[0][1]), *records[2:]],
        nodes,
    ),
    "reorder": lambda records, nodes: ([records[1], records[0], *records[2:]], nodes),
    "repeat one": lambda records, nodes: ([records[0], *records], nodes),
    "no proof": lambda records, _: (records, []),
    "lack the root": lambda records, nodes: (records, nodes[1:]),
    "lack an end": lambda records, nodes: (records, nodes[:-1]),
    "exchange the ends": lambda records, nodes: (records, [nodes[0], *reversed(nodes[1:])]),
    "add a node": lambda records, nodes: (records, [*nodes, nodes[-1]]),
    "change a node": lambda records, nodes: (records, [*nodes[:-1], nodes[-1][:-1] + b"!"]),
}


def sort(records: list[Record]) -> list[Record]:
    return sorted(records, key=lambda record: state_path(record[0]))


@pytest.mark.parametrize("name", FORGERIES)
def test_every_kind_of_forgery_is_refused(name: str) -> None:
    model = Model(hashed_content(1000))
    for first in (FIRST_PATH, state_path(b"anywhere"), state_path(model.records[-9][0])):
        records, nodes = model.range(first, 9)
        assert len(records) == 9
        assert claims(model, first, records, nodes)
        forged = FORGERIES[name](list(records), list(nodes))
        assert not claims(model, first, *forged), f"{name} from {first.hex()}"


def test_a_range_without_its_last_record_is_a_shorter_range() -> None:
    """It may be accepted; then the reader goes on before the record that was dropped."""
    model = Model(hashed_content(1000))
    shorter = 0
    for key, _ in model.records[:100]:
        records, nodes = model.range(state_path(key), 9)
        shorter += claims(model, state_path(key), records[:-1], nodes)
    assert 0 < shorter < 100


def test_a_range_is_of_one_root_and_one_place() -> None:
    model = Model(hashed_content(1000))
    first = state_path(b"anywhere")
    records, nodes = model.range(first)
    changed = Model({**hashed_content(300), b"key 7": b"another"})
    assert not claims(changed, first, records, nodes)
    assert not claims(model, FIRST_PATH, records, nodes)
    assert not claims(model, state_path(records[0][0])[:-1] + b"\xff", records, nodes)
    end, proof = model.range(LAST_PATH)
    assert end == ()
    assert verify_range(STATE_CODEC, model.root, LAST_PATH, end, proof) is None
    assert not claims(model, first, end, proof), "an empty range is the end of the trie"
    assert verify_range(STATE_CODEC, STATE_CODEC.root_hash(None), first, (), ()) is None
    with pytest.raises(Invalid) as caught:
        verify_range(STATE_CODEC, Hash(model.root), first, (), ())
    assert caught.value.code == "proof_incomplete"


def test_one_large_record_fits_always() -> None:
    model = Model({b"large": bytes(5000), b"small": b"", b"smaller": b""})
    assert [len(model.range(FIRST_PATH, size=1)[0])] == [1]
    assert read_all(model, 1) == model.records


def test_a_leaf_keeps_its_key_through_every_change() -> None:
    """Whatever batches a trie was made of, its ranges name the same keys."""
    rng = random.Random(5)
    content: dict[bytes, bytes] = {}
    nodes: dict[bytes, bytes] = {}
    root, next_id = None, 1
    for _ in range(30):
        keys = [b"key %d" % rng.randrange(60) for _ in range(20)]
        batch = {key: rng.choice([None, b"", rng.randbytes(30)]) for key in keys}
        change = update_records(STATE_CODEC, nodes.get, root, batch, next_id)
        nodes |= change.nodes
        root, next_id = change.root, change.next_id
        content = {k: v for k, v in {**content, **batch}.items() if v is not None}
        records, _ = prove_range(
            STATE_CODEC, nodes.get, root, FIRST_PATH, records_max=100, bytes_max=10**6
        )
        assert list(records) == sort(list(content.items()))


def test_a_trie_of_paths_alone_has_no_ranges() -> None:
    change = update(STATE_CODEC, {}.get, None, {state_path(b"a"): b"value"}, 1)
    with pytest.raises(Corrupt, match="trie_node_damaged"):
        prove_range(
            STATE_CODEC, change.nodes.get, change.root, FIRST_PATH, records_max=1, bytes_max=1
        )


@pytest.mark.parametrize("count", [0, 1, 2, 50])
def test_a_trie_with_sums_and_a_record_in_its_root_is_read_whole(count: int) -> None:
    value = b"\x82" + 2 * (b"\x50" + bytes(15) + b"\x07")
    content = {b"\xc0%d" % number: value for number in range(count)}
    change = update_records(PASH_CODEC, {}.get, None, content | {ROOT_KEY: value}, 1)
    root, found, following = root_hash(PASH_CODEC, change.root), {}, FIRST_PATH
    while following is not None:
        records, nodes = prove_range(
            PASH_CODEC, change.nodes.get, change.root, following, records_max=7, bytes_max=10**6
        )
        with pytest.raises(Invalid, match="proof_"):
            verify_range(PASH_CODEC, root, following, [*records[1:], (b"\xc0", value)], nodes)
        following = verify_range(PASH_CODEC, root, following, records, nodes)
        found |= dict(records)
    assert found == content
