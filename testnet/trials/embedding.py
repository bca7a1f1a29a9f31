"""Embeds the user's own images or texts before their network starts. Its sites find the cache.

So the user sees the progress and the names of unusable files, which a site would only log.
"""

import shutil
from dataclasses import replace
from pathlib import Path

import trio

from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.snapshot import take_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.images.folders import readable
from compute.sdk.studies import StudyOrder
from compute.studies.algorithm import read_settings
from compute.studies.cohort import read_cohort
from compute.studies.frozen.embedding import NAMED_MAX, embed_cells
from compute.studies.frozen.usable import read_cells
from compute.studies.kinds.train_head.settings import HeadSettings
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.tables.names import quoted
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.pretrained import AllowedBases


async def embed_ahead(
    site: str,
    path: Path,
    reading: TableOptions,
    order: StudyOrder,
    scratch: Path,
    tell: ProgressListener,
) -> None:
    """Raises Invalid: `image_window_missing`, `image_damaged`, and as `embed_cells`."""

    def say(text: str) -> None:
        trio.from_thread.run_sync(tell, ProgressEvent("note", f"{site}: {text}", {"site": site}))

    def work() -> None:
        settings, folder = read_settings(HeadSettings, order.settings), scratch / ".embedding"
        origin, cohort = (
            DataOrigin(path, TableUse(), "", reading=reading),
            read_cohort(order.cohort),
        )
        memory = UsedRows(scratch / ".used")
        reader = KeyPair.from_secret(sha256(b"only datasets need a key"))
        asked = folder, origin, reader, order.needs, cohort, memory
        rows = take_snapshot(*asked, on_note=lambda _: None).rows()  # They were told before.
        cells = read_cells(settings.encoder, rows)[1]
        shutil.rmtree(folder)
        rows = replace(rows, home=scratch, bases=AllowedBases(order.bases))
        embedded = embed_cells(settings.encoder, cells, rows, say)
        if embedded.unwindowed:
            file, fault = embedded.unwindowed
            raise Invalid(fault.code, f"{readable(str(file))}: {fault.message}")
        lines = [*embedded.name_faults()]
        if lines and len(lines) == len(cells):
            raise Invalid("image_damaged", f"no image of {quoted(site)} can be used. {lines[0]}")
        for line in lines[:NAMED_MAX]:
            say(line)
        if len(lines) > NAMED_MAX:
            say(f"{len(lines) - NAMED_MAX:,} more images are left out")

    await trio.to_thread.run_sync(work, abandon_on_cancel=True)  # type: ignore[call-arg]
