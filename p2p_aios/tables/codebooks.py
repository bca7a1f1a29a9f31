"""The codes behind the value labels of SPSS, Stata and SAS, which a table carries beside its cells.

Several codes may have one label, as `..` for the inner points of a scale. Their cells then name
the code, too: `.. (2)` and `.. (3)`. That follows from the labels alone, so no row has a say in it.
"""

import unicodedata
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from p2p_aios.tables.names import column_key, listed

if TYPE_CHECKING:
    import pyarrow as pa

ValueLabels = Mapping[float | str, str]


@dataclass(frozen=True, slots=True)
class Codebook:
    """What the texts of a column stand for."""

    codes: Mapping[str, float]
    """By the text of a cell, from the lowest code on. Empty if the codes are texts themselves."""
    shared: Mapping[str, str]
    """For each text that names its code: the label alone."""


Codebooks = Mapping[str, Codebook]
"""By the name of the column."""


def name_codes(
    labels: ValueLabels, present: Iterable[float | str]
) -> tuple[dict[float | str, str], Codebook]:
    """Give each code that has a label, or is present, a text of its own."""
    uses = Counter(map(column_key, labels.values()))
    texts, shared = {}, {}
    for code in sorted({*labels, *present}):
        text = label = labels.get(code) or spell_code(code)
        if uses[column_key(label)] > (1 if code in labels else 0):
            while column_key(text) in uses:
                text += f" ({spell_code(code)})"
            text = unicodedata.normalize("NFC", text)
            shared[text] = label
        texts[code] = text
    numbered = ((text, code) for code, text in texts.items() if not isinstance(code, str))
    codes = {unicodedata.normalize("NFC", text): float(code) for text, code in numbered}
    return texts, Codebook(codes, shared)


def merge_unknown(
    table: "pa.Table", codebooks: Codebooks, known: Mapping[str, Collection[str]], notes: list[str]
) -> "pa.Table":
    """Give a model the labels alone where it has not learned their codes, as in release 0.13.1.

    known: the categories or classes of each column that it reads, by `column_key`.
    """
    import pyarrow as pa

    merged = []
    for place, name in enumerate(table.column_names):
        book, levels = codebooks.get(name), known.get(column_key(name))
        if book is None or levels is None or not book.shared or table[name].type != pa.string():
            continue
        if {*map(column_key, levels)}.isdisjoint(map(column_key, book.shared)):
            labels = [book.shared.get(text, text) for text in table[name].to_pylist()]
            table = table.set_column(place, name, pa.array(labels, pa.string()))
            merged.append(name)
    if merged:
        notes.append(
            f"in {listed(merged)}, the model takes codes with the same label for one value"
        )
    return table


def spell_code(code: float | str) -> str:
    return code if isinstance(code, str) else repr(code).removesuffix(".0")
