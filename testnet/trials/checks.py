"""Gives the user's own files to the checks of a kind of study, before a network starts."""

import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from importlib.util import find_spec
from pathlib import Path

import pyarrow as pa

from compute.contributor.studies.api import (
    DataOrigin,
    TableUse,
    UsedRows,
    derive_typed,
    derive_written,
    load_usually,
    read_written_file,
    take_snapshot,
)
from compute.features.api import plain_types
from compute.sdk.studies import StudyOrder
from compute.studies.cohort import read_cohort
from compute.studies.own_tables import OwnStudy
from compute.studies.registry import find_kind
from compute.studies.rows import SiteRows
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.progress import ProgressListener
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table
from p2p_aios.types.pretrained import AllowedBases


def run_checks(
    order: StudyOrder,
    files: Mapping[str, tuple[Path, TableOptions] | tuple[Path, TableOptions, TableUse]],
    home: Path,
    tell: ProgressListener,
) -> None:
    """It blocks. home: where the sites will have their caches. Raises what the checks refuse."""
    kind = find_kind(order.kind.name)
    if find_spec(kind.module("checks")):
        tables = [_OwnFile(site, order, home, *file) for site, file in files.items()]
        accepted = read_cohort(order.cohort).accepted
        study = OwnStudy(order.asked, order.options, order.attachment, tables, tell, accepted)
        kind.load("checks").check(study)


@dataclass(frozen=True, slots=True)
class _OwnFile:
    site: str
    order: StudyOrder
    home: Path
    path: Path
    reading: TableOptions
    use: TableUse = field(default_factory=TableUse)

    def read(self) -> pa.Table:
        if self.use.mapping:
            loaded = load_usually(self.path, self.use, self.reading)[0]
        else:
            loaded = load_table(self.path, self.reading)
        table = loaded.table if self.order.needs.has_features else plain_types(loaded.table)
        return derive_typed(read_cohort(self.order.cohort).derived, table, loaded.codebooks)

    def read_written(self) -> pa.Table:
        table = read_written_file(self.path, self.use, self.reading)
        return derive_written(read_cohort(self.order.cohort).derived, table)

    @contextmanager
    def open_rows(self) -> Iterator[SiteRows]:
        folder, memory = self.home / ".checking", UsedRows(self.home / ".used")
        origin = DataOrigin(self.path, self.use, "", reading=self.reading)
        reader = KeyPair.from_secret(sha256(b"only datasets need a key"))
        asked = folder, origin, reader, self.order.needs, read_cohort(self.order.cohort), memory
        rows = take_snapshot(*asked, on_note=lambda _: None).rows()  # They were told before.
        try:
            yield replace(rows, home=self.home, bases=AllowedBases(self.order.bases))
        finally:
            shutil.rmtree(folder)
