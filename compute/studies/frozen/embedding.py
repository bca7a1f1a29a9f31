"""Embeds a site's images or texts: each once, in bounded memory, and on Ray if the site has it.

Files are decoded at the site. Its cluster gets only pixels, so it needs no shared disk.
"""

import logging
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Int32s
from compute.features.api import TOKEN_CHARS_MAX
from compute.images.decoding import read_image
from compute.images.folders import readable
from compute.studies.fixed_files import FixedFile
from compute.studies.frozen.cache import EmbeddingCache
from compute.studies.frozen.copies import THUMBNAIL_BYTES, thumbnail_of
from compute.studies.frozen.encoders import FrozenEncoder, FrozenImages
from compute.studies.rows import SiteRows
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Trait
from p2p_aios.progress import describe_duration
from p2p_aios.system.paths import find_home

BATCH_IMAGES: Final = 16
BATCH_TEXTS: Final = 64
PROGRESS_S: Final = 5.0
NAMED_MAX: Final = 20
"""Unusable files that a command names. The log of a site names all."""
_CACHE_LAYOUT: Final = b"1"

log = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class EmbeddedCells:
    vectors: Int32s
    """(width, rows), with 24 fractional bits."""
    thumbnails: npt.NDArray[np.uint8]
    """(rows, THUMBNAIL_BYTES) for images."""
    is_clipped: npt.NDArray[np.bool_]
    faults: dict[int, tuple[Path, Invalid]] = field(default_factory=dict)
    """By row. They are for the site's owner alone."""
    unwindowed: tuple[Path, Invalid] | None = None
    """An image that needs a window. The rest is then incomplete."""

    def fill(self, row: int, value: bytes) -> None:
        end = 4 * len(self.vectors)
        self.vectors[:, row] = np.frombuffer(value[:end], "<i4")
        if rest := value[end:]:
            self.is_clipped[row], self.thumbnails[row] = rest[0], np.frombuffer(rest[1:], np.uint8)

    def count_faults(self) -> Counter[str]:
        return Counter(fault.code for _, fault in self.faults.values())

    def name_faults(self) -> Iterator[str]:
        for path, fault in self.faults.values():
            yield f"{readable(str(path))} is left out: {fault.message}"


def embed_cells(
    encoder: FrozenEncoder,
    cells: Sequence[str],
    rows: SiteRows,
    tell: Callable[[str], None] = log.info,
) -> EmbeddedCells:
    """cells: texts, or each a `FixedFile`. It ends at the first image that needs a window.

    Raises Invalid(`study_rows_lost`), and as `FrozenEncoder.open`.
    """
    encoder.open(rows.bases)
    count, is_image = len(cells), isinstance(encoder, FrozenImages)
    embedded = EmbeddedCells(
        np.zeros((encoder.recipe.width, count), np.int32),
        np.zeros((count, THUMBNAIL_BYTES * is_image), np.uint8),
        np.zeros(count, bool),
    )
    home = rows.home and (find_home() or rows.home)
    with closing(EmbeddingCache(home, _name_encoder(encoder))) as cache:
        new: dict[bytes, list[int]] = {}
        for row, cell in enumerate(cells):
            key = _key_of(encoder, cell)
            if key not in new and (value := cache.get(key)):
                embedded.fill(row, value)
            else:
                new.setdefault(key, []).append(row)
        done, told_s = count - sum(map(len, new.values())), time.monotonic()
        noun = "images" if is_image else "texts"
        known = f" ({done:,} from the cache)" if done else ""
        cached, began_s = done, told_s
        if new:
            tell(f"{noun} to embed: {count - cached:,}")
        for values in _embed_new(encoder, cells, new, embedded, rows):
            cache.put(values)
            for key, value in values.items():
                done += len(new[key])
                for row in new[key]:
                    embedded.fill(row, value)
            left = count - done - len(embedded.faults)
            if left and time.monotonic() >= told_s + PROGRESS_S:
                told_s = time.monotonic()
                wait = describe_duration(left * (told_s - began_s) / (done - cached))
                tell(f"embedded {done:,} of {count:,} {noun}, about {wait} left")
    if not embedded.unwindowed:
        tell(f"embedded {done:,} of {count:,} {noun}{known}")
    return embedded


def _embed_new(
    encoder: FrozenEncoder,
    cells: Sequence[str],
    new: dict[bytes, list[int]],
    embedded: EmbeddedCells,
    rows: SiteRows,
) -> Iterator[dict[bytes, bytes]]:
    """What the cache keeps of each batch."""
    size = BATCH_IMAGES if isinstance(encoder, FrozenImages) else BATCH_TEXTS
    waiting: deque[tuple[bytes, bytes]] = deque()

    def batches() -> Iterator[list[Any]]:
        batch = []
        for key, places in new.items():
            try:
                cell, rest = _read_cell(encoder, cells[places[0]])
            except Invalid as fault:
                if fault.has(Trait.GONE):
                    raise
                embedded.faults |= {
                    row: (FixedFile.parse(cells[row]).path, fault) for row in places
                }
                if fault.details.get("needs_window"):
                    embedded.unwindowed = embedded.faults[places[0]]
                    return
                continue
            waiting.append((key, rest))
            batch.append(cell)
            if len(batch) == size:
                yield batch
                batch = []
        if batch:
            yield batch

    work = partial(encoder.embed, rows.bases)
    on_ray = partial(_on_one_thread, work)
    for vectors in rows.runner.map(on_ray, batches()) if rows.runner else map(work, batches()):
        pairs = ((waiting.popleft(), vector) for vector in vectors.astype("<i4"))
        yield {key: vector.tobytes() + rest for (key, rest), vector in pairs}


def _on_one_thread(embed: Callable[[list[Any]], Int32s], cells: list[Any]) -> Int32s:
    """Ray runs such a task on each core."""
    from compute.exact.compiling import using_threads

    with using_threads(1):
        return embed(cells)


def _read_cell(encoder: FrozenEncoder, cell: str) -> tuple[Any, bytes]:
    """What the encoder gets, and what else is kept."""
    if not isinstance(encoder, FrozenImages):
        return cell[: 1 + TOKEN_CHARS_MAX * encoder.feature.length], b""
    feature, clipped = encoder.feature, list[bool]()
    file, on_clipped = FixedFile.parse(cell), partial(clipped.append, True)
    pixels = read_image(file.read(), feature.side, feature.window, on_clipped, file.reader)
    return pixels, bytes([any(clipped)]) + thumbnail_of(pixels)


def _key_of(encoder: FrozenEncoder, cell: str) -> bytes:
    is_image = isinstance(encoder, FrozenImages)
    return sha256((FixedFile.parse(cell).content if is_image else cell).encode())


def _name_encoder(encoder: FrozenEncoder) -> bytes:
    """Neither the column nor the place of the base counts."""
    feature = replace(encoder.feature, name="-", base=replace(encoder.feature.base, name=""))
    return schema.encode(feature) + encoder.recipe.arithmetic.to_bytes(8) + _CACHE_LAYOUT
