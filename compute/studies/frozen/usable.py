"""Lets a study ask only about the rows that have an embedding, and counts the others."""

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Int64s
from compute.features.cells import read_texts
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, SumQuestion, ask, relay
from compute.studies.frozen.embedding import EmbeddedCells, embed_cells
from compute.studies.frozen.encoders import FrozenEncoder
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.training.counting import SiteTable
from compute.studies.training.own_rows import OneChunk
from p2p_aios.errors import Invalid

LEFT_OUT: Final = {
    "image_damaged": "damaged or missing",
    "image_too_large": "too large",
    "image_unsupported": "of a kind that cannot be read",
}

RowEmbedder = Callable[[SiteRows], tuple[pa.Table, EmbeddedCells]]
"""Gives the usable rows, and what has become of all."""

log = logging.getLogger(__name__)


def on_embedded[T](embedder: RowEmbedder, asking: Asking[T]) -> Asking[T]:
    """Its questions get only the usable rows, and `EmbeddedCells` in their memo."""
    return relay(asking, lambda question: ask(OnEmbedded(question, embedder)))


@dataclass(frozen=True, slots=True)
class OnEmbedded:
    TAG = "OnEmbedded"

    question: SumQuestion
    embedder: RowEmbedder = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return self.question.layout

    def measure(self, rows: SiteRows) -> Sequence[int]:
        if OnEmbedded not in rows.memo:
            rows.memo[OnEmbedded], rows.memo[EmbeddedCells] = self.embedder(rows)
        usable = rows.memo[OnEmbedded]
        return self.question.measure(replace(rows, chunks=OneChunk(usable), count=len(usable)))


def read_cells(encoder: FrozenEncoder, rows: SiteRows) -> tuple[SiteTable, list[str]]:
    """The site's rows, and the column that the encoder reads."""
    site = SiteTable(pa.concat_tables(rows.chunks.map(attrgetter("table"))))
    distinct = read_texts(site.column(encoder.feature.name))
    return site, [distinct.texts[place] for place in distinct.indices]


def embed_site(encoder: FrozenEncoder, rows: SiteRows) -> tuple[SiteTable, EmbeddedCells, Int64s]:
    """With the places of the usable rows.

    Raises Invalid(`image_window_missing`), and as `embed_cells`. No message names a file.
    """
    site, cells = read_cells(encoder, rows)
    embedded = embed_cells(encoder, cells, rows)
    for line in embedded.name_faults():
        log.warning("%s", line)
    if embedded.unwindowed:
        why = "the site has images with more than 8 bits a value; train with --window LOW,HIGH"
        raise Invalid("image_window_missing", why)
    return site, embedded, np.setdiff1d(np.arange(len(cells)), [*embedded.faults])


def count_embedded(study: StudyFacts) -> Asking[tuple[StudyFacts, dict[str, int]]]:
    """The study of the usable rows, with warnings about the others, and facts for its result."""
    usable, clipped, *faults = yield CountEmbedded()
    if parts := [f"{n:,} {why}" for n, why in zip(faults, LEFT_OUT.values(), strict=True) if n]:
        why = f"{', '.join(parts)}. Each site's log names its own"
        study.warnings.append(f"Images were left out: {why}.")
    if clipped:
        why = "have values outside --window, which became black or white"
        study.warnings.append(f"{clipped:,} of the images {why}.")
    counts = {"images_left_out": sum(faults), "images_clipped": clipped}
    return replace(study, rows=usable), {name: count for name, count in counts.items() if count}


@dataclass(frozen=True, slots=True)
class CountEmbedded:
    """The usable rows, those with values outside the window, and the others by `LEFT_OUT`."""

    TAG = "CountEmbedded"

    @property
    def layout(self) -> SumLayout:
        return ((2 + len(LEFT_OUT), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        embedded: EmbeddedCells = rows.memo[EmbeddedCells]
        faults = embedded.count_faults()
        return [rows.count, int(embedded.is_clipped.sum()), *(faults[code] for code in LEFT_OUT)]
