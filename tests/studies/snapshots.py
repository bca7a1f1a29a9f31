"""Snapshots of a file, in folders beside it."""

from pathlib import Path
from tempfile import mkdtemp

import pyarrow as pa

from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.snapshot import take_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.studies.cohort import read_cohort
from compute.studies.derived.ordering import order_cohort
from compute.studies.rows import RowNeeds
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.tables.options import TableOptions

KEY = generate_key()
ALL = RowNeeds(None)


def snap(path, where="", needs=ALL, left_out=(), folder=None, derive=None, **options):
    origin = DataOrigin(path, TableUse(left_out=left_out), "", reading=TableOptions(**options))
    folder = folder or Path(mkdtemp(dir=path.parent))
    cohort = read_cohort(order_cohort(where, derive, needs, {}))
    return take_snapshot(folder, origin, KEY, needs, cohort, UsedRows(path.parent / "used"))


def cells_of(snapshot):
    return pa.concat_tables(snapshot.rows().chunks.map(lambda chunk: chunk.table)).to_pydict()
