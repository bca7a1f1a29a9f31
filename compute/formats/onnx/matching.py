"""Finds the columns of a table for each input of a graph. Their position never decides."""

import re
from collections.abc import Sequence
from typing import Final

import pyarrow as pa

from compute.batch.api import ReadingOptions
from compute.features.api import TableColumns
from compute.formats.onnx.document import GraphInput
from compute.formats.onnx.values import describe_input, fit_shape
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted

_NUMBERED: Final = re.compile(r"(.*?)[ _.\[-]?([0-9]{1,7})\]?", re.DOTALL)


def match_columns(
    inputs: Sequence[GraphInput], header: pa.Table, options: ReadingOptions, notes: list[str]
) -> list[list[str]]:
    """List the columns of each input, as the table spells them. What is assumed goes to `notes`.

    Raises Invalid: `column_missing`, `column_ambiguous`.
    """
    columns = TableColumns(header)
    columns.add_spellings({column_key(own.name) for own in inputs})
    found = {
        own: _spell(columns, [own.name])
        for own in inputs
        if columns.spelling(own.name) and not (options.columns and own.size != 1)
    }
    for own in inputs:
        if own.size == 1 and not columns.spelling(own.name):
            renamed = [name for name in header.column_names if _as_converted(name) == own.name]
            found |= {own: renamed} if len(renamed) == 1 else {}
    taken = {name for names in found.values() for name in names}
    series = _find_series([name for name in header.column_names if name not in taken])
    for own in inputs:
        numbered = series.get(column_key(own.name), [])
        if _fits(own, numbered) and (len(numbered) > 1 or not (own in found or options.columns)):
            if len(numbered) == 1:
                notes.append(_tell_columns(own, numbered))
            found[own] = numbered
            del series[column_key(own.name)]
    lacking = [own for own in inputs if own not in found]
    if named := options.columns or _name_text(inputs, options):
        spelled = _spell(columns, named)
        if lacking or len(inputs) == 1 or sorted(spelled) != sorted(taken):
            found |= (shares := _share_out(lacking or inputs, spelled))
            notes.extend(_tell_columns(*share) for share in shares.items() if len(shares) > 1)
    elif len(lacking) == 1 and (guess := _guess(lacking[0], len(inputs), header, series)):
        found[lacking[0]] = guess
        notes.append(_tell_columns(lacking[0], guess))
    elif lacking:
        raise lacking_columns(lacking, header.column_names)
    return [found[own] for own in inputs]


def _as_converted(name: str) -> str:
    """Give the name that skl2onnx makes of a column's, such as `Price____` of `Price (€)`."""
    return re.sub(r"^(?=[0-9])|[^\w+]", "_", name)


def _tell_columns(own: GraphInput, names: Sequence[str]) -> str:
    span = quoted(names[0]) + (f" to {quoted(names[-1])}" if names[1:] else "")
    return f"the model's input {quoted(own.name)} gets {span}; see --columns"


def _name_text(inputs: Sequence[GraphInput], options: ReadingOptions) -> Sequence[str]:
    """`--text` names the column of a model that reads nothing but one text."""
    if len(inputs) > 1 or not inputs[0].is_text or inputs[0].size > 1:
        return ()
    if options.text:
        return [options.text]
    unkept = [name for name in options.table.text if name not in options.keep]
    return unkept or options.table.text


def _spell(columns: TableColumns, names: Sequence[str]) -> list[str]:
    columns.require(names)
    return [columns.spelling(name) or name for name in names]


def _find_series(names: Sequence[str]) -> dict[str, list[str]]:
    """By their stems: columns whose numbers run from 0 or 1 without a gap, in that order."""
    stems: dict[str, list[tuple[int, str]]] = {}
    for name in names:
        if parts := _NUMBERED.fullmatch(column_key(name)):
            stems.setdefault(parts[1], []).append((int(parts[2]), name))
    series = {}
    for stem, members in stems.items():
        numbers, ordered = zip(*sorted(members), strict=True)
        if numbers[0] <= 1 and numbers == (*range(numbers[0], numbers[0] + len(numbers)),):
            series[stem] = [*ordered]
    return series


def _fits(own: GraphInput, names: Sequence[str]) -> bool:
    try:
        fit_shape(own, (len(names),))
    except Invalid:
        return False
    return bool(names)


def _guess(
    own: GraphInput, inputs: int, header: pa.Table, series: dict[str, list[str]]
) -> list[str]:
    """The only column, the column `text`, or the only series of the right length."""
    if inputs == 1 and own.size == 1:
        text = TableColumns(header).spelling("text") if own.is_text else None
        return [text] if text else header.column_names if header.num_columns == 1 else []
    fitting = [names for names in series.values() if len(names) > 1 and _fits(own, names)]
    return fitting[0] if len(fitting) == 1 else []


def _share_out(inputs: Sequence[GraphInput], names: list[str]) -> dict[GraphInput, list[str]]:
    """A single column may hold lists, which only its cells tell."""
    if len(inputs) == 1 and (len(names) == 1 or _fits(inputs[0], names)):
        return {inputs[0]: names}
    if not all(own.size for own in inputs) or sum(own.size for own in inputs) != len(names):
        why = f"{len(names):,} columns are named, but the model takes {_describe(inputs)}"
        raise Invalid("column_missing", why, columns=[])
    waiting = iter(names)
    return {own: [next(waiting) for _ in range(own.size)] for own in inputs}


def _describe(inputs: Sequence[GraphInput]) -> str:
    told = [f"{describe_input(own)} as {quoted(own.name)}" for own in inputs[:8]]
    return ", ".join(told) + (", …" if len(inputs) > len(told) else "")


def lacking_columns(lacking: Sequence[GraphInput], names: Sequence[str]) -> Invalid:
    """Make the error for inputs that a table with these names cannot fill."""
    absent = [own.name for own in lacking]
    why = f"the table has no column {listed(absent)}; rename yours, or name them with --columns"
    if "input_ids" in absent:
        why = "the model takes tokens; put its tokenizer.json beside it, or give an .npz file"
    elif wide := [own for own in lacking if own.size != 1]:
        why = (
            f"the model takes {_describe(lacking)}; list the columns in the order of its training "
            f"with --columns, number them from {quoted(wide[0].name + '_0')}, or give an .npz file"
        )
        if len(axes := wide[0].axes or ()) > 1 and axes[0] != 1:
            why += f"; if {axes[0]} is a number of rows, export the model with one row instead"
    return Invalid("column_missing", f"{why}; the table has {listed(names)}", columns=absent)
