"""Deletes trie nodes that are no longer needed.

The stale list of a block names the nodes to delete. These nodes are scattered over the whole table,
so that each deletion changes a page of its own. Therefore the lists of several blocks are merged,
sorted, and split again. Each commit then deletes the nodes of one new list, which are close to each
other. With a million accounts, a commit writes only half as many pages.
"""

from typing import Final

from p2p_aios.errors import Corrupt
from p2p_aios.store.snapshot import NODES, ROOTS, STALE, height_key
from p2p_aios.store.transaction import Writer
from p2p_aios.trie.nodes import ID_BYTES

PRUNE_LISTS_MAX: Final = 64
"""Largest number of lists in one commit, for example after `keep_blocks` was lowered."""
PRUNE_NODES_MAX: Final = 50_000
"""After this number of deleted nodes, a commit starts no further list."""
PRUNE_ROUND_LISTS_MAX: Final = 16
"""Largest number of lists that are merged. Up to this many more blocks keep their tries."""


def prune(writer: Writer, keep_blocks: int, tip: int, added: int = 0) -> None:
    """Delete the nodes of the stale lists that are more than `keep_blocks` behind the tip.

    added: number of further lists that this commit has taken over from the tail.

    Raises Corrupt(`store_damaged`) if such a node is missing.
    """
    round_lists = max(1, min(PRUNE_ROUND_LISTS_MAX, keep_blocks // 4))
    nodes = 0
    for _ in range(PRUNE_LISTS_MAX + added):
        first = next(writer.items(STALE), None)
        if first is None or nodes >= PRUNE_NODES_MAX:
            return
        height = int.from_bytes(first[0], "big")
        if height > tip - keep_blocks - round_lists + 1:
            return
        if height and writer.get(ROOTS, height_key(height - 1)) is not None:
            _begin_round(writer, height, round_lists)
        nodes += _apply_list(writer, height)


def _begin_round(writer: Writer, first: int, count: int) -> None:
    """Merge and sort the lists of `count` blocks, and split them again.

    After the first deletion, the tries of all these blocks are incomplete. So their roots are
    deleted now. If the roots before a list are missing, the list has already been merged.
    """
    keys = [height_key(height) for height in range(first, first + count)]
    ids = sorted(node_id for key in keys for node_id in _ids(writer, key))
    for index, key in enumerate(keys):
        low, high = (len(ids) * part // count for part in (index, index + 1))
        writer.put(STALE, key, b"".join(ids[low:high]))
        writer.delete(ROOTS, height_key(first + index - 1))


def _apply_list(writer: Writer, height: int) -> int:
    """Delete a list and its nodes. Returns the number of nodes."""
    key = height_key(height)
    stale = _ids(writer, key)
    missing = len(stale) - writer.delete_each(NODES, stale)
    if missing:
        raise Corrupt("store_damaged", f"{missing} trie nodes before block {height} are missing")
    writer.delete(STALE, key)
    return len(stale)


def _ids(writer: Writer, key: bytes) -> list[bytes]:
    ids = writer.get(STALE, key)
    if ids is None:
        raise Corrupt("store_damaged", f"block {int.from_bytes(key, 'big')} has no stale list")
    return [ids[at : at + ID_BYTES] for at in range(0, len(ids), ID_BYTES)]
