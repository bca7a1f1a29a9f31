"""Copies tables from one place to another by way of a dataset: `aios pump copy`."""

import hashlib
import json
import shutil
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from p2p_aios.codec import schema
from p2p_aios.codec.versions import version_of
from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.copying import RowReport
from p2p_aios.pump.intake import SourceChanged, resume_intake, start_intake
from p2p_aios.pump.journal import JOURNAL
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.outlet import OutletOrder, write_out
from p2p_aios.system.terminal import warn
from p2p_aios.tables.dataset import MANIFEST, Dataset

RowProgress = Callable[[str], AbstractContextManager[RowReport]]
"""Opens a bar with a title."""


def copy_data(
    source: DataAddress,
    order: PumpOrder,
    target: DataAddress,
    outlet: OutletOrder,
    work: Path,
    readers: int,
    progress: RowProgress,
    hash_key: str = "",
) -> Dataset:
    """Copy tables. The same call goes on after an interruption.

    work: folder for datasets on their way. They are removed when all is written or refused.

    Raises as `start_intake` and `write_out`.
    """
    # In the oldest form that holds it: then a copy that an earlier release began goes on.
    facts = [schema.to_json(order, version=version_of(order)), target.text]
    folder = work / hashlib.sha256(json.dumps(facts).encode()).hexdigest()[:16]
    if (folder / MANIFEST).exists():
        warn(f"note: an interrupted copy has read the rows. To read them anew, delete {folder}.")
    else:
        take = resume_intake if (folder / JOURNAL).exists() else start_intake
        with progress("Reading") as report:
            try:
                take(source, order, folder, readers, report, hash_key)
            except SourceChanged:
                shutil.rmtree(folder)  # Its user cannot choose another folder.
                start_intake(source, order, folder, readers, report, hash_key)
    try:
        with progress("Writing") as report:
            written = write_out(folder, target, outlet, report, is_own=True)
    except Invalid:
        # The next call may come weeks later, and must not copy the rows of today.
        shutil.rmtree(folder)
        raise
    shutil.rmtree(folder)
    return written
