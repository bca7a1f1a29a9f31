"""Looks for stray spellings in the user's own files. Totals hide them, since they are rare."""

from collections import Counter, defaultdict
from contextlib import suppress
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from compute.features.api import CATEGORY_ROWS_MIN
from compute.features.document import CATEGORIES_MAX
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
                if _is_input(name, settings):
                    columns[name].update(_count_words(cells))
    for name, counts in columns.items():
        usual = [text for text, rows in counts.items() if rows >= CATEGORY_ROWS_MIN]
        for text in doubt_spellings(name, usual, counts) if len(usual) < len(counts) else ():
            study.tell(ProgressEvent("note", text))


def _is_input(name: str, settings: TrainSettings) -> bool:
    if settings.columns:
        return column_key(name) in map(column_key, (*settings.columns, *settings.categorical))
    return column_key(name) not in map(column_key, (*settings.ignore, *settings.complete))


def _count_words(cells: pa.ChunkedArray) -> dict[str, int]:
    """Count nothing for numbers, dates and free text."""
    if not is_text(cells.type) or len(counts := pc.value_counts(cells)) > CATEGORIES_MAX:
        return {}
    pairs = ((own["values"], own["counts"]) for own in counts.to_pylist())
    return {text: rows for text, rows in pairs if isinstance(text, str)}
