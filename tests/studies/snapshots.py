"""Snapshots of a file, in folders beside it."""

from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp

import pyarrow as pa

from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.snapshot import take_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.sdk.studies import order_study
from compute.studies.cohort import read_cohort
from compute.studies.derived.ordering import order_cohort
from compute.studies.rows import RowNeeds
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.tables.options import TableOptions
from tests.studies.local import begin

KEY = generate_key()
ALL = RowNeeds(None)


def snap(path, where="", needs=ALL, left_out=(), folder=None, derive=None, **options):
    origin = DataOrigin(path, TableUse(left_out=left_out), "", reading=TableOptions(**options))
    folder = folder or Path(mkdtemp(dir=path.parent))
    cohort = read_cohort(order_cohort(where, derive, needs, {}))
    return take_snapshot(folder, origin, KEY, needs, cohort, UsedRows(path.parent / "used"))


def run_on_files(paths, name, **options):
    """The result of a study with one site for each file."""
    order, sites = order_study(name, **options), []
    needs, cohort = order.needs, read_cohort(order.cohort)
    for path in paths:
        folder, origin = Path(mkdtemp(dir=path.parent)), DataOrigin(path, TableUse(), "")
        snapshot = take_snapshot(folder, origin, KEY, needs, cohort, UsedRows(path.parent / "used"))
        sites.append(replace(snapshot.rows(), attachment=order.attachment))
    course = begin(order.algorithm, order.asked, len(paths), cohort=cohort)
    list(course.run_locally(sites))
    return course.result


def sketch_of(snapshot):
    """A hash of what the memory of used rows keeps of these rows."""
    return sha256(schema.encode(snapshot.use.sketches[0])).hex()[:16]


def cells_of(snapshot):
    return pa.concat_tables(snapshot.rows().chunks.map(lambda chunk: chunk.table)).to_pydict()
