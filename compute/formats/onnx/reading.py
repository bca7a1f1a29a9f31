"""Reads a buyer's table, texts, images or arrays as the rows of a graph."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

import numpy as np
import pyarrow as pa

from compute.batch.api import (
    ColumnRows,
    Questions,
    ReadingOptions,
    RowBlock,
    RowError,
    TableInput,
    tell_share,
)
from compute.exact.graph.form import TEXT, Tensor
from compute.exact.pixels import Pixels
from compute.export.api import OddValueTally
from compute.features.api import naming_cell
from compute.features.cells import as_text
from compute.formats.onnx.cells import InputReader, RowErrors
from compute.formats.onnx.document import (
    GraphDocument,
    GraphInput,
    InputSource,
    number_type,
)
from compute.formats.onnx.matching import match_columns
from compute.formats.onnx.rows import (
    TOO_LARGE,
    encode_cells,
    encode_numbers,
    is_too_large,
    list_keys,
)
from compute.formats.onnx.values import describe_input, describe_range, fit_shape, narrow
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable
from p2p_aios.errors import Invalid
from p2p_aios.tables import faults
from p2p_aios.tables.archive import read_arrays
from p2p_aios.tables.names import listed, quoted

if TYPE_CHECKING:
    from compute.formats.onnx.companions import Companions
    from compute.formats.onnx.tokens import TextTokens

BLOCK_BYTES: Final = 1 << 23
"""Of the arrays, or of the results, that are in memory at once."""
_BLANK: Final = RowError("text_blank", "the text is blank")


def read_input(source: TableInput, model: "Companions", rows_max: int) -> Questions:
    """Read any input in blocks of at most so many rows. Raises as `match_columns`."""
    is_archive = source.path.suffix.lower() == ".npz" and not source.options.columns
    if not model.document.classes and any(own.name == "logits" for own in model.document.outputs):
        source.notes.append("for classes in place of logits, put id2label into a config.json")
    if model.shaping is not None:
        if is_archive or source.options.columns:
            why = "with its preprocessor_config.json beside it, this model takes only images"
            raise Invalid("pretrained_misfit", why)
        encode = partial(encode_image, model.document)
        return source.read_pixels(model.shaping, encode, rows_max)
    if is_archive:
        return _read_archive(source, model.document, rows_max)
    if model.tokens is not None:
        return _read_texts(source, model, model.tokens, rows_max)
    return _read_table(source, model, rows_max)


def find_columns(
    model: "Companions", header: pa.Table, options: ReadingOptions, notes: list[str]
) -> list[list[str]]:
    """List the columns of each input, or those of the tokenizer. Raises as `match_columns`."""
    inputs: Sequence[GraphInput] = model.document.inputs
    if model.tokens is not None:
        inputs = [GraphInput("text", number_type(TEXT), (2 if len(options.columns) == 2 else 1,))]
    elif model.features is not None:
        pairs = zip(inputs, model.features.features, strict=True)
        inputs = [replace(own, name=feature.name) for own, feature in pairs]
    return match_columns(inputs, header, options, notes)


def _read_table(source: TableInput, model: "Companions", rows_max: int) -> Questions:
    inputs, keys, start = model.document.inputs, list_keys(model.document), 0
    has_trees = any(name.startswith("TreeEnsemble") for name in model.operators)
    odd = OddValueTally(model.features, has_trees) if model.features else None
    with source.open() as table:
        found = find_columns(model, table.header, source.options, source.notes)
        readers = [InputReader(model, place, names, table) for place, names in enumerate(found)]
        texts = [name for own in readers if own.takes_texts for name in own.names]
        unsettled = {name for own in readers if not own.has_notation for name in own.names}
        used = [name for names in found for name in names]
        scanned = table.scan(unsettled.__contains__, texts)
        rows_max = min(rows_max, 1 + BLOCK_BYTES // sum(4 * own.size or 4096 for own in inputs))
        for part in table.slice(scanned, used, rows_max):
            errors: RowErrors = {}
            cells = [column for own in readers for column in own.read(scanned, part, start, errors)]
            block = table.block_of_cells(part, pa.table(cells, keys), errors)
            good, spelled = block.places, dict[str, pa.ChunkedArray]()
            for own in readers:
                own.count_odd(start, good)
                spelled |= own.spelled
            if odd and spelled and len(good):
                odd.add(pa.table(spelled).take(good), start + good)
            yield block
            start += len(part)
    source.notes.extend(note for own in readers for note in own.describe_odd())
    source.notes.extend(odd.describe() if odd else ())


def _read_texts(
    source: TableInput, model: "Companions", tokens: "TextTokens", rows_max: int
) -> Questions:
    def encode(*texts: str) -> tuple[bytes | RowError, bool]:
        if not all(map(str.strip, texts)):
            return _BLANK, False
        try:
            tensors, is_cut = tokens.encode(texts)
        except Invalid as fault:
            return RowError(fault.code, fault.message), False
        return encode_numbers(tensors), is_cut

    cut = 0
    with source.open() as table:
        (names,) = find_columns(model, table.header, source.options, source.notes)
        for part in table.slice_texts(names, rows_max):
            columns = []
            for name in names:
                with naming_cell(name):
                    columns.append(as_text(part[name]).to_pylist())
            rows = [*map(encode, *columns)]
            places = [place for place, (_, is_cut) in enumerate(rows) if is_cut]
            cut += len(places)
            yield replace(table.block_of_rows(part, (row for row, _ in rows)), cut=places)
    if cut:
        source.notes.append(f"texts that are cut at {tokens.context:,} tokens: {cut:,}")


def encode_image(document: GraphDocument, pixels: Pixels) -> bytes | RowError:
    """Write the row of an image that has its final size."""
    try:
        return encode_numbers(feed_image(document, pixels))
    except Invalid as fault:
        return RowError(fault.code, fault.message)


def feed_image(document: GraphDocument, pixels: Pixels) -> list[Tensor]:
    """Make the inputs for such an image, as they travel. Raises Invalid(`image_unsupported`)."""
    tensors, (height, width, _) = list[Tensor](), pixels.shape
    for own in document.inputs:
        x = (pixels.transpose(2, 0, 1) if own.source is InputSource.PIXELS else pixels)[np.newaxis]
        if own.source is InputSource.MASK:
            x = np.broadcast_to(np.uint8(1), own.shape or (1, height, width))
        if not own.takes(x.shape):
            why = f"it becomes {height} × {width} pixels, but the model takes {describe_input(own)}"
            raise Invalid("image_unsupported", why)
        tensors.append(x)
    return tensors


def _read_archive(source: TableInput, document: GraphDocument, rows_max: int) -> Questions:
    inputs = document.inputs
    arrays, kept = _load_arrays(source, inputs)
    shapes = [fit_shape(own, x.shape[1:]) for own, x in zip(inputs, arrays, strict=True)]
    size = sum(x[:1].size * own.sent_dtype.itemsize for own, x in zip(inputs, arrays, strict=True))
    if is_too_large(size):
        raise Invalid(TOO_LARGE.code, f"{TOO_LARGE.message}, in base64")
    count, step = len(arrays[0]), min(rows_max, 1 + BLOCK_BYTES // max(1, size))
    for start in range(0, count, step):
        cells, errors = [], RowErrors()
        for own, shape, array in zip(inputs, shapes, arrays, strict=True):
            x, is_unfit = narrow(array[start : start + step], own.sent_dtype)
            cells += encode_cells(x.reshape(len(x), *shape))
            for row in np.flatnonzero(is_unfit.reshape(len(x), -1).any(axis=1)).tolist():
                why = f"array {quoted(own.name)}: the model needs {describe_range(x.dtype)}"
                errors.setdefault(row, RowError("cell_unfit", why))
        table = pa.table(cells, list_keys(document))
        table = table.filter(~np.isin(np.arange(len(table)), [*errors]))
        yield RowBlock(ColumnRows(table), errors, [pa.array(y[start : start + step]) for y in kept])
        tell_share(min(1, (start + step) / count))


def _load_arrays(
    source: TableInput, inputs: Sequence[GraphInput]
) -> tuple[list[Tensor], list[Tensor]]:
    """The arrays of the inputs, and those to keep. An only input may also be called `x`."""
    path, keep, names = source.path, source.options.keep, [own.name for own in inputs]
    if any(own.is_text for own in inputs):
        raise faults.malformed(path, "this model takes texts, which must come in a table")
    try:
        arrays = read_arrays(path, (), [*names, *keep])
        if len(names) == 1 and names[0] not in arrays and (usual := read_arrays(path, (), ["x"])):
            arrays[names[0]] = usual["x"]
    except (FileMalformed, FileMissing, FileUnreadable) as fault:
        raise faults.malformed(path, str(fault)) from None
    if absent := [name for name in (*names, *keep) if name not in arrays]:
        why = f"{path} has no array {listed(absent)}; name each in numpy.savez(FILE, NAME=array)"
        raise Invalid("column_missing", why, columns=absent)
    counts = {x.shape[:1] for x in arrays.values()}
    if len(counts) > 1 or any(not x.ndim or 0 in x.shape[1:] for x in arrays.values()):
        raise faults.malformed(path, "each array needs values for the same rows, on its first axis")
    if any(arrays[name].ndim != 1 or arrays[name].itemsize > 8 for name in keep):
        raise faults.malformed(path, "an array to keep must have one plain number for each row")
    kept = [arrays[name].astype(arrays[name].dtype.newbyteorder("=")) for name in keep]
    return [arrays[name] for name in names], kept
