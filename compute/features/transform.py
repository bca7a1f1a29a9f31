"""Applies a features document to a table. Each kind of inputs has a class that answers for it."""

import pyarrow as pa

from compute.exact.quantize import Float32s
from compute.features.baskets import BasketInputs
from compute.features.document import FeaturesDocument, basket_of, image_of, tokens_of
from compute.features.inputs import ColumnInputs, LabelledRows
from compute.features.pixels import ImageInputs
from compute.features.tokens import ChatInputs, TextInputs


def inputs_of(document: FeaturesDocument) -> ColumnInputs:
    if tokens := tokens_of(document):
        return (ChatInputs if tokens.is_chat else TextInputs)(document, tokens)
    if image := image_of(document):
        return ImageInputs(document, image)
    return BasketInputs(document) if basket_of(document) else ColumnInputs(document)


def transform(document: FeaturesDocument, table: pa.Table, first_row: int = 0) -> Float32s:
    """The inputs of a model for each row: (rows, width), all within ±128. It needs no label.

    first_row: rows before `table`, if it is a part of a file. Messages count them.

    Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`, `too_many_rows`, and as
    `check_by_row`.
    """
    return inputs_of(document).transform(table, first_row)


def transform_labelled(document: FeaturesDocument, table: pa.Table) -> LabelledRows:
    """Inputs and labels of the rows that have a label.

    Raises Invalid: `unknown_class`, `label_unfit` if no row has one, and the codes of `transform`.
    """
    return inputs_of(document).labelled(table)
