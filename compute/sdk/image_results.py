"""Predictions and scores for many images. One that cannot be read is named, and the rest go on."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import compress
from typing import Any, BinaryIO

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import ONE, Int32s
from compute.exact.shard import make_shard
from compute.export.api import TrainedModel, kept_cells, prediction_cells, prediction_names
from compute.export.image_rows import FILE_COLUMN, ImageRows
from compute.export.scoring import TableScore, score_parts
from compute.features.api import VALUE_MAX, TableColumns, read_labels, scale_numbers
from compute.features.document import NumberLabel
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed
from p2p_aios.tables.times import plain_times
from p2p_aios.tables.writer import CsvWriter
from p2p_aios.types.model import ModelKind, ModelSpec

__all__: list[str] = []


class ImageRun:
    def __init__(
        self,
        model: TrainedModel,
        images: ImageRows,
        on_warning: Callable[[str], None],
        on_progress: Callable[[int, int], None] = lambda *_: None,
    ) -> None:
        """on_progress: gets the images that are done, and all."""
        self._model, self._images = model, images
        self._on_warning, self._on_progress = on_warning, on_progress
        self.rows, self.unread = len(images.cells), 0

    def write(self, out: BinaryIO, kept: Sequence[str] = (), escapes_formulas: bool = True) -> None:
        """As `write_predictions`, after the column `file`."""
        model, images = self._model, self._images
        kept = [name for name in kept if column_key(name) != FILE_COLUMN]
        columns = [*map(plain_times, TableColumns(images.table).require(kept))]
        names = [FILE_COLUMN, *kept, *prediction_names(model)]
        writer = CsvWriter(out, names, escapes_formulas=escapes_formulas)
        for rows, is_read, outputs in self._calculate():
            places = pa.array(np.cumsum(is_read) - 1, pa.int64(), mask=~is_read)
            own = [cells.take(places) for cells in prediction_cells(model.read_outputs(outputs))]
            files = pa.array([images.name(row) for row in rows], pa.string())
            copied = map(
                kept_cells, kept, (cells.slice(rows.start, len(rows)) for cells in columns)
            )
            writer.write(pa.table([files, *copied, *own], names))
        for note in writer.notes:
            self._on_warning(note)

    def score(self) -> TableScore:
        """Raises Invalid(`image_folder_unfit`), and as `read_labels`."""
        y, is_labelled = self._labels()
        _, are_read, outputs = zip(*self._calculate(), strict=True)
        is_read = np.concatenate(are_read)
        if not (is_used := is_read & is_labelled).any():
            raise Invalid("image_folder_unfit", "no image with a label can be read")
        shard = make_shard(np.zeros((int(is_used.sum()), 1), np.float32), y[is_used])
        shard = replace(shard, features=np.concatenate(outputs)[is_labelled[is_read]])
        # Only the outputs were kept, so they are scored by a model that passes them on.
        spec, width = self._model.family.spec, shard.features.shape[1]
        passing = ModelSpec(ModelKind.LINEAR, (width, width), objective=spec.objective)
        weights = ONE * np.eye(width + 1, width, dtype=np.int32).ravel()
        scored = score_parts(self._model.features, passing, weights, [shard])
        unlabelled = int((~is_labelled).sum())
        notes = [f"images without a label are left out: {unlabelled:,}"] if unlabelled else []
        folders = self._images.labels or ()
        if lost := sorted(filter(None, {*folders} - {*compress(folders, is_read)})):
            notes.append(f"classes without an image that can be read: {listed(lost)}")
        return replace(scored, notes=(*scored.notes, *notes))

    def _labels(self) -> tuple[npt.NDArray[Any], npt.NDArray[np.bool_]]:
        images, features = self._images, self._model.features
        if images.labels is None:
            (column,) = TableColumns(images.table, features).require([features.label.name])
        elif not any(images.labels):
            raise Invalid("label_unfit", "put the images into a folder for each class")
        else:
            column = pa.chunked_array([pa.array(images.labels, pa.string())])
        try:
            y, is_labelled = read_labels(features.label, column, features.missing)
        except Invalid as fault:
            if images.labels is None or "row" not in fault.details:
                raise
            where = f"the folder {images.labels[fault.details['row'] - 1]!r}"
            raise Invalid(fault.code, f"{where}: {fault.details['why']}") from None
        if isinstance(features.label, NumberLabel):
            y = scale_numbers(y, features.label, VALUE_MAX)
        return y, is_labelled

    def _calculate(self) -> Iterator[tuple[range, npt.NDArray[np.bool_], Int32s]]:
        """Rows, which of them could be read, and the outputs of these."""
        total = self.rows
        for rows, pixels, faults in self._images.parts():
            for fault in faults.values():
                self._on_warning(fault.message)
            self.unread += len(faults)
            outputs = np.concatenate([z for z, _ in self._model.output_batches(pixels)])
            yield rows, np.array([row not in faults for row in rows], np.bool_), outputs
            self._on_progress(rows.stop, total)
        if self.unread:
            self._on_warning(f"images that cannot be read: {self.unread:,} of {total:,}")
        for note in self._images.notes:
            self._on_warning(note)
