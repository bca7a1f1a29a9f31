"""Embeds the user's own images or texts before their network starts. Its sites find the cache.

So the user sees the classes, the progress and the names of unusable files, which a site would only
log or show to its owner.
"""

from collections import Counter

from compute.features.api import CODES_MAX
from compute.features.cells import is_number, read_texts
from compute.images.folders import readable
from compute.studies.frozen.embedding import NAMED_MAX, embed_cells
from compute.studies.frozen.usable import read_cells
from compute.studies.kinds.train_head.preparing import CLASSES_MAX
from compute.studies.kinds.train_head.settings import HeadSettings
from compute.studies.own_tables import OwnStudy, OwnTable
from compute.studies.training.counting import SiteTable
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressEvent
from p2p_aios.tables.names import listed, quoted


def check(study: OwnStudy[HeadSettings]) -> None:
    """Raises Invalid: `image_window_missing`, `image_damaged`, and as `embed_cells`."""
    for table in study.tables:  # All come first, since embedding may take hours.
        _show_classes(study, table)
    for table in study.tables:
        _embed(study, table)


def _show_classes(study: OwnStudy[HeadSettings], table: OwnTable) -> None:
    with table.open_rows() as rows:
        cohort, _ = read_cells(study.settings.encoder, rows)
    if counts := Counter(_read_classes(study.settings, cohort)):
        shown = dict(sorted(counts.most_common(CLASSES_MAX)))
        named = [f"{quoted(name)} ({count:,})" for name, count in shown.items()]
        if len(counts) > len(shown):
            named.append(f"and {len(counts) - len(shown):,} more")
        text = f"{table.site}: classes: {', '.join(named)}"
        study.tell(ProgressEvent("note", text, {"site": table.site, "classes": shown}))


def _read_classes(settings: HeadSettings, cohort: SiteTable) -> list[str]:
    """The class of each row, or nothing if the label is an amount."""
    distinct = read_texts(cohort.column(settings.label))
    is_amount = len(distinct.texts) > CODES_MAX and all(map(is_number, distinct.texts))
    if settings.goal == "regression" or (settings.goal is None and is_amount):
        return []
    return [distinct.texts[place] for place in distinct.indices]


def _embed(study: OwnStudy[HeadSettings], table: OwnTable) -> None:
    site, encoder = table.site, study.settings.encoder

    def say(text: str) -> None:
        study.tell(ProgressEvent("note", f"{site}: {text}", {"site": site}))

    with table.open_rows() as rows:
        cohort, cells = read_cells(encoder, rows)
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
    classes = _read_classes(study.settings, cohort)
    usable = {name for row, name in enumerate(classes) if row not in embedded.faults}
    if lost := sorted({*classes} - usable):
        say(f"these classes are lost here, as none of their images can be read: {listed(lost)}")
