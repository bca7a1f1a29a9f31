"""Applies a model to a user's file: a table, an image, or a folder of images. It needs no node."""

import csv
import os
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

import pyarrow as pa

from compute.batch.api import RECORD_SUFFIX
from compute.export.api import TrainedModel, own_paths, write_predictions
from compute.export.scoring import TableScore, score_table
from compute.features.document import ImageFeature, image_of
from compute.images.folders import endangered
from compute.planning.api import OnWarning, open_table, refuse_overwriting, warn_of_text
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable

if TYPE_CHECKING:
    from compute.sdk.image_results import ImageRun

__all__: list[str] = []
HEADER_CHARS_MAX: Final = 1 << 20
_LAST_COLUMN: Final = re.compile("prediction|probability_.*|is_cut|error")


@dataclass(frozen=True, slots=True)
class FileRun:
    model: TrainedModel
    file: Path
    reading: TableOptions
    on_warning: OnWarning
    table_bar: AbstractContextManager[Callable[[float], None]]
    """Is told the share of a table that is done."""
    image_bar: AbstractContextManager[Callable[[int, int], None]]
    """Is told the images that are done, and all."""

    def predict(
        self, output: AbstractContextManager[BinaryIO], kept: Sequence[str], escapes_formulas: bool
    ) -> dict[str, int]:
        """Write the predictions as CSV. Returns the numbers of `rows`, and of `unread` images."""
        model, warn = self.model, self.on_warning
        model.check_predicts()
        if feature := image_of(model.features):
            with self._open_images(feature, kept, keeps_rows=True) as run, output as out:
                run.write(out, kept, escapes_formulas)
            return {"rows": run.rows, "unread": run.unread}
        opening = open_table(self.file, self.reading, warn, model.features, kept, keeps_rows=True)
        with opening as loaded, output as out, self.table_bar as bar:
            notes = write_predictions(
                model,
                loaded.table,
                out,
                kept,
                escapes_formulas=escapes_formulas,
                on_progress=bar,
                kept_from=_as_stored(loaded),
                empty_rows=loaded.empty_rows,
            )
        for note in notes:
            warn(note)
        warn_of_text(model.features, loaded, warn)
        return {"rows": loaded.table.num_rows}

    def score(self) -> TableScore:
        features, warn = self.model.features, self.on_warning
        if feature := image_of(features):
            with self._open_images(feature) as run:
                return run.score()
        with open_table(self.file, self.reading, warn, features) as loaded, self.table_bar as bar:
            scored = score_table(self.model, loaded.table, bar)
        warn_of_text(features, loaded, warn)
        return scored

    @contextmanager
    def _open_images(
        self, feature: ImageFeature, kept: Sequence[str] = (), *, keeps_rows: bool = False
    ) -> Iterator["ImageRun"]:
        from compute.export.image_rows import named_images, table_images
        from compute.sdk.image_results import ImageRun

        with ExitStack() as stack:
            if (images := named_images(feature, self.file)) is None:
                features = self.model.features
                paths = open_table(
                    self.file, self.reading, self.on_warning, features, kept, keeps_rows=keeps_rows
                )
                table = _as_stored(stack.enter_context(paths))
                images = table_images(feature, table, self.file.parent)
            yield ImageRun(self.model, images, self.on_warning, stack.enter_context(self.image_bar))


def check_output(out: Path, file: Path, model: Path, features: Path | None) -> None:
    """Raises Invalid(`output_is_input`) if predictions would replace what they are made from."""
    refuse_overwriting(out, endangered(file, out), features, *own_paths(model))


def check_replaceable(out: Path) -> None:
    """Refuse to replace anything but earlier predictions. Raises Invalid(`file_exists`).

    The output of a job has been paid for, and a column after the results is the user's own work.
    """
    if not os.path.isfile(out):
        return
    with suppress(OSError, csv.Error), out.open(errors="replace", newline="") as file:
        if not (header := next(csv.reader([file.readline(HEADER_CHARS_MAX)]))) and not file.read(1):
            return
        is_predicted = "prediction" in header and _LAST_COLUMN.fullmatch(header[-1])
        if is_predicted and not os.path.exists(f"{out}{RECORD_SUFFIX}"):
            return
    raise Invalid("file_exists", f"{out} exists; name another --out, or add --overwrite")


def _as_stored(loaded: LoadedTable) -> pa.Table:
    """The table, in which the kept columns are those of the file."""
    names = loaded.table.column_names
    return pa.table({name: loaded.stored.get(name, loaded.table[name]) for name in names})
