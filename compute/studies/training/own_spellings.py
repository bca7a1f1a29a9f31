"""Looks for stray and merged spellings in the user's own files, which totals cannot show."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from compute.features.api import (
    CATEGORY_ROWS_MIN,
    MISSING_KEYS,
    TableColumns,
    note_merged,
    summarize,
)
from compute.features.cells import value_key
from compute.features.document import CATEGORIES_MAX, CategoryFeature, ClassLabel, FeaturesDocument
from compute.studies.own_tables import OwnStudy
from compute.studies.training.doubts import doubt_spellings
from compute.studies.training.settings import TrainSettings
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressEvent
from p2p_aios.tables.names import column_key
from p2p_aios.tables.texts import is_text


def note_spellings(study: OwnStudy[Any], settings: TrainSettings) -> None:
    columns: dict[str, Counter[str]] = defaultdict(Counter)
    for own in study.tables:
        with suppress(Invalid):  # The study may not need the column that is unreadable.
            table = own.read()
            for name, cells in zip(table.column_names, table.columns, strict=True):
                if _is_used(name, settings):
                    columns[name].update(_count_words(cells))
    for name, counts in columns.items():
        named = [text for text in counts if value_key(text) not in MISSING_KEYS]
        usual = tuple(text for text in named if counts[text] >= CATEGORY_ROWS_MIN)
        is_label = column_key(name) == column_key(settings.label)
        use = ClassLabel(name, usual) if is_label else CategoryFeature(name, usual, True)
        notes = [*_note_merged(use, pa.chunked_array([[*counts]], pa.string()))] if usual else []
        if len(usual) < len(named) and not is_label:  # The result tells of frequent ones.
            notes += doubt_spellings(name, usual, named)
        for text in notes:
            study.tell(ProgressEvent("note", text))


def note_merged_cells(features: FeaturesDocument, table: pa.Table) -> Iterator[str]:
    """Say which different cells the model of a study takes for the same."""
    columns = TableColumns(table, features)
    for use in (features.label, *features.features):
        if isinstance(use, ClassLabel | CategoryFeature):
            yield from _note_merged(use, *columns.require([use.name]))


def _note_merged(use: ClassLabel | CategoryFeature, cells: pa.ChunkedArray) -> Iterator[str]:
    """In a study, --text does not keep them apart."""
    for note in note_merged(summarize(pa.table([cells], [use.name])).column(0), use):
        said, advice, _ = note.partition("say --text")
        if advice:
            yield f"{said}use other names in the tables"


def _is_used(name: str, settings: TrainSettings) -> bool:
    if column_key(name) == column_key(settings.label):
        return True
    if settings.columns:
        return column_key(name) in map(column_key, (*settings.columns, *settings.categorical))
    return column_key(name) not in map(column_key, (*settings.ignore, *settings.complete))


def _count_words(cells: pa.ChunkedArray) -> dict[str, int]:
    """Count nothing for numbers, dates and free text."""
    if not is_text(cells.type) or len(counts := pc.value_counts(cells)) > CATEGORIES_MAX:
        return {}
    pairs = ((own["values"], own["counts"]) for own in counts.to_pylist())
    return {text: rows for text, rows in pairs if isinstance(text, str)}
