"""Secret test rows on disk: divided into slices at random, and kept until they are revealed.

The offer on the chain contains only the root of the slices' CIDs. Whoever knows the data could test
guesses with this root, and with the hashes that a revealed slice brings. The order of the rows is
random, and nobody can guess it if a slice has at least `SLICE_ROWS_MIN` rows.
"""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

import numpy as np

from compute.exact.shard import make_shard, write_shard
from compute.models.local_data import LocalData
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, matches
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.merkle import merkle_proof, merkle_root
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.types.rows import SLICES_MAX
from p2p_aios.units import Cid, Hash

SLICE_ROWS_MIN: Final = 12
"""From 100 rows, so many can be drawn in 2^78 orders."""
OFFERED: Final = "test-rows"
"""Folder in a worker's folder."""
_INDEX: Final = "index"
_INDEX_BYTES_MAX: Final = 64 * SLICES_MAX


def divide_rows(data: LocalData, rows: int, slices: int | None = None) -> list[bytes]:
    """Divide data into test shards with `rows` rows each, in random order. No row is used twice.

    slices: number of shards; None for as many as possible. Raises Invalid: `slice_too_small`,
    `rows_missing`, and as `write_shard` does.
    """
    if rows < SLICE_ROWS_MIN:
        raise Invalid(
            "slice_too_small", f"a slice needs at least {SLICE_ROWS_MIN} rows to stay secret"
        )
    all_rows = make_shard(data.x, data.y, data.groups)
    # A revealed row is public, so its copies are of no use.
    _, distinct = np.unique(all_rows.features, axis=0, return_index=True)
    keys = np.frombuffer(secrets.token_bytes(8 * len(distinct)), np.uint64)
    order = distinct[np.argsort(keys)]
    count = max(1, len(order) // rows) if slices is None else slices
    if count * rows > len(order):
        raise Invalid(
            "rows_missing",
            f"{count} × {rows} different rows are needed, but there are only {len(order)}",
        )
    parts = order[: count * rows].reshape(count, rows)
    return [write_shard(all_rows.select(part)) for part in parts]


@dataclass(frozen=True, slots=True)
class SliceIndex:
    """The CIDs of the slices of an offer, in their order."""

    slices: Annotated[tuple[Cid, ...], Size(1, SLICES_MAX)]


class SliceStore:
    """The slices that an examiner has offered. Each offer has a folder, named by its root."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def save(self, slices: Sequence[bytes]) -> Hash:
        """Save the slices of an offer, and return their root. Now they are on disk."""
        index = SliceIndex(tuple(map(cid_of, slices)))
        root = merkle_root(index.slices)
        folder = self._folder / root.hex()
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        for number, blob in enumerate(slices):
            replace_file(folder / str(number), blob)
        replace_file(folder / _INDEX, schema.encode(index))
        sync_folder(self._folder)
        return root

    def find(self, root: Hash, number: int) -> tuple[bytes, tuple[Hash, ...]]:
        """A slice, and its Merkle path.

        Raises Invalid(`slice_missing`), Corrupt(`slice_corrupt`).
        """
        folder = self._folder / root.hex()
        try:
            index = schema.decode(SliceIndex, (folder / _INDEX).read_bytes(), _INDEX_BYTES_MAX)
            blob = (folder / str(number)).read_bytes()
        except FileNotFoundError:
            raise Invalid(
                "slice_missing", f"the offered test rows are not in {folder}; restore this folder"
            ) from None
        except Invalid as error:
            raise Corrupt("slice_corrupt", f"in {folder}: {error.message}") from None
        if number >= len(index.slices) or not matches(index.slices[number], blob):
            raise Corrupt("slice_corrupt", f"slice {number} in {folder} is damaged")
        return blob, merkle_proof(index.slices, number)
