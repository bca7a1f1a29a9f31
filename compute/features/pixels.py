"""Turns a column of resized images into inputs. No file is decoded here (`compute.images`)."""

import binascii
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float32s
from compute.features.cells import CellUnfit
from compute.features.columns import TableColumns, naming_cell
from compute.features.document import FeaturesDocument, ImageFeature
from compute.features.inputs import ColumnInputs
from p2p_aios.tables.names import column_key

if TYPE_CHECKING:
    from p2p_aios.tables.reader import TablePurpose


class ImageInputs(ColumnInputs):
    """A cell has the 8-bit values, row by row in RGB, as bytes or in base64. v becomes v / 256."""

    revealed = "the size to which images are resized"
    has_graph = False
    rows_at_once = 16

    def __init__(self, document: FeaturesDocument, feature: ImageFeature) -> None:
        self.document, self.base = document, feature.base
        self.texts = frozenset({column_key(feature.name)})

    @property
    def purpose(self) -> "TablePurpose":
        """Unlike a chat, a path loses the blanks around it."""
        purpose = super().purpose
        return replace(purpose, texts=frozenset(), codes=purpose.codes | self.texts)

    def fill(self, x: Float32s, table: pa.Table, first_row: int) -> None:
        feature = self.document.features[0]
        (column,) = TableColumns(table, self.document).require([feature.name])
        with naming_cell(feature.name, first_row):
            for row, cell in enumerate(column.to_pylist()):
                if (pixels := read_pixels(cell, x.shape[1])) is None:
                    raise CellUnfit(row, f"this must be the {x.shape[1]:,} bytes of resized pixels")
                x[row] = np.frombuffer(pixels, np.uint8) / 256

    def count_cut(self, x: Float32s) -> int:  # noqa: ARG002
        return 0


def read_pixels(cell: object, size: int) -> bytes | None:
    """None unless it has `size` bytes. Of base64, only the one usual spelling counts."""
    if isinstance(cell, str):
        with suppress(ValueError):
            data = binascii.a2b_base64(cell)
            cell = data if binascii.b2a_base64(data, newline=False).decode() == cell else None
    return cell if isinstance(cell, bytes) and len(cell) == size else None
