"""Codes each row by itself: no cell is refused, and none changes how another one is read."""

import logging
from collections import Counter
from dataclasses import dataclass, field, replace

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s
from compute.exact.tabular import UInt8s
from compute.features.api import (
    ScaledColumn,
    code_table,
    number_levels,
    scale_numbers,
    without_unfit,
)
from compute.features.cells import (
    as_text,
    class_key,
    map_cells,
    read_numbers,
    read_texts,
    value_key,
)
from compute.features.document import ClassLabel, FeaturesDocument, NumberLabel
from compute.studies.kinds.train_private.settings import PrivateSettings
from compute.studies.rows import SiteRows
from compute.studies.training.table import FOLDS, LABEL_MAX, CodedRows
from p2p_aios.crypto.hashing import sha256
from p2p_aios.tables.names import quoted

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PrivateReader:
    settings: PrivateSettings
    features: FeaturesDocument
    logs_misfits: bool = field(default=True, compare=False)

    def read(self, rows: SiteRows) -> CodedRows:
        if rows.memo.get(PrivateReader, (None,))[0] != self:
            table = pa.concat_tables(rows.chunks.map(lambda chunk: chunk.table))
            rows.memo[PrivateReader] = self, self.code(table)
        coded: CodedRows = rows.memo[PrivateReader][1]
        return coded

    def code(self, table: pa.Table) -> CodedRows:
        """The rows that have a known label. table: with the names of the settings."""
        document, folds = self.features, self._folds(table)
        missing = {*map(value_key, document.missing)}
        cells = {name: table[name] for name in document.column_names}
        for use in (document.label, *document.features):
            if isinstance(use, ScaledColumn):
                cells[use.name], odd = without_unfit(use, cells[use.name], missing)
                if odd and self.logs_misfits:
                    log.warning("%s: %s; such cells count as missing", quoted(use.name), odd.why)
        plain = (
            replace(use, notation=None) if isinstance(use, ScaledColumn) else use
            for use in document.features
        )
        codes = code_table(replace(document, features=tuple(plain)), pa.table(cells))
        labels = self._labels(cells[document.label.name], missing)
        if not (kept := ~np.isnan(labels)).all() and self.logs_misfits:
            log.warning("%d of %d rows have no known label", (~kept).sum(), len(kept))
        return CodedRows(codes.compress(kept, 1), labels[kept], np.ones(kept.sum()), folds[kept])

    def _labels(self, cells: pa.ChunkedArray, missing: set[str]) -> Float64s:
        if isinstance(label := self.features.label, NumberLabel):
            numbers = read_numbers(cells, missing)
            scaled = scale_numbers(numbers, label, LABEL_MAX).astype(np.float64)
            return np.where(np.isnan(numbers) | (scaled < 0) & self.settings.counts, np.nan, scaled)
        if isinstance(label, ClassLabel) and label.is_literal:
            levels = number_levels(label, as_text(cells), missing)
            return np.where(levels < 0, np.nan, levels)
        classes = label.classes if isinstance(label, ClassLabel) else ()
        places = {class_key(name): place for place, name in enumerate(classes)}
        found = map_cells(cells, lambda text: places.get(class_key(text), -1))
        return np.where(found < 0, np.nan, found)

    def _folds(self, table: pa.Table) -> UInt8s:
        """Equal rows are numbered. Removing any one of them then takes the last number away."""
        person, seen, folds = self.settings.person, Counter[object](), []
        names = ([person] if person in table.column_names else []) + self.features.column_names
        columns = (read_texts(table[name]) for name in names)
        keys = (np.array(c.texts, object)[c.indices] for c in columns)
        for row in zip(*keys, strict=True):
            if not (key := value_key(row[0]) if names[0] == person else ""):
                seen[row] += 1
                key = "\0".join((*row, str(seen[row])))
            folds.append(int.from_bytes(sha256(f"{self.settings.seed} {key}".encode())) % FOLDS)
        return np.array(folds, np.uint8)
