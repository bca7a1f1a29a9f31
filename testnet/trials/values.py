"""Compares the values that a training names with the user's own files, before a network starts.

Real sites find a wrong class only after several steps, and with an ε they must not report any.
"""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa

from compute.contributor.data.tables import TableUse
from compute.contributor.studies.written import read_written_file
from compute.features import document as d
from compute.features.api import (
    MISSING_KEYS,
    ScaledColumn,
    TableColumns,
    decode_features,
    without_unfit,
)
from compute.features.cells import class_key, map_cells, read_texts, value_key
from compute.sdk.studies import StudyOrder
from compute.studies.kinds.train_private.settings import START_BYTES_MAX, AttachedStart
from compute.studies.training.table import CLASSES_MAX
from p2p_aios.codec.schema import decode
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table

OwnFiles = Mapping[str, tuple[Path, TableOptions]]
UNFIT_SHARE: Final = 0.1
"""Public rows usually lack some rare categories, which needs no note."""


def check_values(order: StudyOrder, files: OwnFiles) -> list[str]:
    """Notes for the user. Raises Invalid(`wish_malformed`)."""
    if order.needs.privacy:
        start = decode(AttachedStart, order.attachment, START_BYTES_MAX)
        option = "--public" if start.weights else "--schema"
        return [*_check_declared(decode_features(start.features), option, files)]
    settings = json.loads(order.settings)
    weighted = (wish.rpartition("=")[0] for wish in settings.get("class_weight", ()))
    if named := [*filter(None, (settings.get("positive"), *weighted))]:
        tables = (TableColumns(read_table(*file)) for file in files.values())
        labels = (read_texts(*table.require([settings["label"]])) for table in tables)
        found = {class_key(text) for label in labels for text in label.texts} - {""}
        wrong = [name for name in named if class_key(name) not in found]
        if wrong and len(found) <= CLASSES_MAX:
            why = f"{quoted(settings['label'])} has no class {listed(wrong)}"
            raise Invalid("wish_malformed", f"{why}, only {listed(sorted(found))}")
    return []


def _check_declared(features: d.FeaturesDocument, option: str, files: OwnFiles) -> Iterator[str]:
    tables = {
        site: TableColumns(read_written_file(path, TableUse(), reading))
        for site, (path, reading) in files.items()
    }
    for use in (features.label, *features.features):
        counts = {site: _count_unfit(use, *own.require([use.name])) for site, own in tables.items()}
        sites = [site for site, (unfit, filled) in counts.items() if unfit > UNFIT_SHARE * filled]
        if not sites:
            continue
        unfit, filled = np.sum([counts[site] for site in sites], 0)
        why = f"{unfit:,} of {filled:,} values of {quoted(use.name)} in {listed(sites)} "
        if isinstance(use, ScaledColumn):
            why += "cannot be read (--epsilon guesses no format: see --decimal and --day-first)"
        else:
            why += f"are not among those of {option} ({listed(_values_of(use))})"
        if all(unfit == filled for unfit, filled in counts.values()):
            raise Invalid("wish_malformed", why)
        yield f"{why}; the training goes on without these values"


def _count_unfit(use: object, cells: pa.ChunkedArray) -> tuple[int, int]:
    """The filled cells that a site would not recognise, and all filled cells."""
    filled = cells.filter(map_cells(cells, lambda text: value_key(text) in MISSING_KEYS) == 0)
    if isinstance(use, ScaledColumn):
        return without_unfit(use, filled, ())[0].null_count, len(filled)
    key = class_key if isinstance(use, d.ClassLabel) else value_key
    known = {*map(key, _values_of(use))}
    return int(map_cells(filled, lambda text: key(text) not in known).sum()), len(filled)


def _values_of(use: object) -> tuple[str, ...]:
    assert isinstance(use, d.ClassLabel | d.CategoryFeature)
    return use.classes if isinstance(use, d.ClassLabel) else use.categories
