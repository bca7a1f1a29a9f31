"""Embeds the user's own images or texts before their network starts. Its sites find the cache.

So the user sees the progress and the names of unusable files, which a site would only log.
"""

from compute.images.folders import readable
from compute.studies.frozen.embedding import NAMED_MAX, embed_cells
from compute.studies.frozen.usable import read_cells
from compute.studies.kinds.train_head.settings import HeadSettings
from compute.studies.own_tables import OwnStudy, OwnTable
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressEvent
from p2p_aios.tables.names import quoted


def check(study: OwnStudy[HeadSettings]) -> None:
    """Raises Invalid: `image_window_missing`, `image_damaged`, and as `embed_cells`."""
    for table in study.tables:
        _embed(study, table)


def _embed(study: OwnStudy[HeadSettings], table: OwnTable) -> None:
    site, encoder = table.site, study.settings.encoder

    def say(text: str) -> None:
        study.tell(ProgressEvent("note", f"{site}: {text}", {"site": site}))

    with table.open_rows() as rows:
        cells = read_cells(encoder, rows)[1]
        embedded = embed_cells(encoder, cells, rows, say)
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
