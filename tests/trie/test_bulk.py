"""What a batch costs. `tests/property/test_trie_properties.py` checks its results."""

from p2p_aios.trie.bulk import update_records
from p2p_aios.trie.codec import STATE_CODEC


def test_new_values_read_each_changed_node_once() -> None:
    keys = [b"k%d" % number for number in range(1000)]
    built = update_records(STATE_CODEC, lambda _: None, None, dict.fromkeys(keys, b"old"), 1)
    asked: list[bytes] = []

    def read(node_id: bytes) -> bytes:
        asked.append(node_id)
        return built.nodes[node_id]

    values = dict.fromkeys(keys[::7], b"new")
    change = update_records(STATE_CODEC, read, built.root, values, built.next_id)
    assert len(change.stale) > len(values)
    assert sorted(asked) == sorted(change.stale)
