"""The result of a row: its outputs, one after the other, as their `ResultLayout` says.

Numbers are little-endian. An output of lists begins with its shape, and one of texts has the length
of each before their UTF-8. Both are uint32.
"""

import math
from collections.abc import Sequence
from io import BytesIO
from itertools import accumulate

import numpy as np

from compute.batch.api import EvenResults, RowResult
from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.meter import count_values
from compute.formats.onnx.document import OutputForm, ResultLayout

_FAILED = RowResult(error="graph_failed")
_TOO_LARGE = RowResult(error="row_too_costly")
_UNDEFINED = RowResult(error="prediction_undefined")
_LENGTH = np.dtype(np.uint32)


class ResultCodec:
    """Writes the results of one batch at its workers, and reads them at its buyer."""

    def __init__(self, layout: ResultLayout, classes: Sequence[str], bytes_max: int) -> None:
        self._layout, self._bytes_max = layout, bytes_max
        self._places = {name: place for place, name in enumerate(classes)}
        self._sizes = [form.width * form.dtype.itemsize for form in layout.forms]
        is_even = all(form.width and form.dtype != TEXT for form in layout.forms)
        self.value_bytes = sum(self._sizes) if is_even else 0
        """0 if results differ in length."""

    def encode(self, outputs: Sequence[Tensor]) -> Sequence[RowResult]:
        """Write the results of an `Outcome`. A row that does not fit the layout gets an error."""
        layout, count, ys = self._layout, len(outputs[0]), [*outputs]
        if len(ys) != len(layout.forms):
            return [_FAILED] * count
        if sum(count_values(y.shape[1:]) for y in ys) > self._bytes_max:
            return [_TOO_LARGE] * count
        if layout.label is not None:
            ys[layout.label] = self._number_labels(ys[layout.label])
        if not all(map(_fits, layout.forms, ys)):
            return [_FAILED] * count
        if self.value_bytes > self._bytes_max:
            return [_TOO_LARGE] * count
        results: Sequence[RowResult]
        if self.value_bytes:
            data = [np.ascontiguousarray(y).reshape(count, -1).view(np.uint8) for y in ys]
            results = EvenResults(np.hstack(data).tobytes(), self.value_bytes)
        else:
            results = [self._encode_row([y[row, ...] for y in ys]) for row in range(count)]
        if (is_undefined := self._find_undefined(ys, count)).any():
            pairs = zip(is_undefined.tolist(), results, strict=True)
            return [_UNDEFINED if is_bad else result for is_bad, result in pairs]
        return results

    def decode(self, values: bytes) -> list[Tensor | list[Tensor]]:
        """Read results that follow one another. Each output is (rows, width), or a list of rows.

        Raises ValueError.
        """
        forms = self._layout.forms
        if self.value_bytes:
            data = np.frombuffer(values, np.uint8).reshape(-1, self.value_bytes)
            pieces = np.split(data, [*accumulate(self._sizes)][:-1], axis=1)
            return [own.copy().view(form.dtype) for form, own in zip(forms, pieces, strict=True)]
        stream, outputs = BytesIO(values), [list[Tensor]() for _ in forms]
        while stream.tell() < len(values):
            for form, rows in zip(forms, outputs, strict=True):
                rows.append(_read_output(stream, form, self._bytes_max))
        return [
            np.array(rows, form.dtype).reshape(-1, form.width) if form.width else rows
            for form, rows in zip(forms, outputs, strict=True)
        ]

    def is_sound(self, values: bytes) -> bool:
        """Tell whether `encode` can give this. If lengths differ, it must be a single result."""
        try:
            outputs = self.decode(values)
        except ValueError:
            return False
        count = len(outputs[0])
        is_whole = bool(self.value_bytes) or count == 1
        return is_whole and not self._find_undefined(outputs, count).any()

    def _number_labels(self, y: Tensor) -> Tensor:
        if y.size != len(y) or y.dtype.kind not in "iuO":
            return np.full(len(y), -1, np.int32)
        return np.array([self._places.get(str(it), -1) for it in y.ravel().tolist()], np.int32)

    def _find_undefined(self, outputs: Sequence[Tensor | list[Tensor]], count: int) -> Tensor:
        """A classifier names some class even if its scores are NaN."""
        layout, is_undefined = self._layout, np.zeros(count, np.bool_)
        if layout.label is not None:
            places = np.ravel(outputs[layout.label])
            is_undefined |= (places < 0) | (places >= len(self._places))
        if layout.scores is not None:
            scores = np.reshape(outputs[layout.scores], (count, len(self._places)))
            is_undefined |= np.isnan(scores).any(axis=1)
        return is_undefined

    def _encode_row(self, outputs: Sequence[Tensor]) -> RowResult:
        pieces, letters = [], 0
        for form, y in zip(self._layout.forms, outputs, strict=True):
            if form.rank:
                shape = (*(1,) * form.rank, *y.shape)[-form.rank :]
                pieces.append(np.array(shape, _LENGTH).tobytes())
            if y.dtype != TEXT:
                pieces.append(y.tobytes())
                continue
            letters += sum(map(len, y.flat))  # A graph can repeat a long text at little cost.
            if letters > self._bytes_max:
                return _TOO_LARGE
            texts = [text.encode() for text in y.flat]
            pieces += [np.array([*map(len, texts)], _LENGTH).tobytes(), *texts]
        value = b"".join(pieces)
        return RowResult(value) if len(value) <= self._bytes_max else _TOO_LARGE


def _fits(form: OutputForm, y: Tensor) -> bool:
    """Lists lose only leading axes of length 1."""
    outer = y.shape[1:] if form.width else y.shape[1:][: -form.rank]
    return y.dtype == form.dtype and math.prod(outer) == max(1, form.width)


def _read_output(stream: BytesIO, form: OutputForm, values_max: int) -> Tensor:
    def take(size: int) -> bytes:
        if len(data := stream.read(size)) != size:
            raise ValueError("the result is cut off")
        return data

    shape = np.frombuffer(take(4 * form.rank), _LENGTH).tolist() or [form.width]
    if count_values(shape) > values_max:  # Empty lists take memory, but no bytes of a result.
        raise ValueError("the result is too large")
    count = math.prod(shape)
    if form.dtype != TEXT:
        return np.frombuffer(take(count * form.dtype.itemsize), form.dtype).reshape(shape)
    lengths = np.frombuffer(take(4 * count), _LENGTH).tolist()
    return np.array([take(length).decode() for length in lengths], TEXT).reshape(shape)
