"""From an owner's options to the tables of a contributor."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.contributor.config import SiteData
from compute.contributor.data.mapping_file import MappingDraft
from compute.contributor.data.origin import DataOrigin, has_images, is_arrays
from compute.contributor.data.row_memory import default_limit
from compute.contributor.data.tables import TableUse, choose_table
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.tables.dataset import read_manifest
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.types.sites import TABLES_MAX
from p2p_aios.units import Cid

TABLE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,63}")


def find_origins(data: SiteData) -> tuple[DataOrigin, ...]:
    """Read the mappings and check the tables. They name no node yet. Raises as `arrange_tables`."""
    if not data.tables:
        return ()
    first, place = next(iter(data.tables.items()))
    drafts = {first: MappingDraft([*data.renamed], [*data.recoded])}
    for name, file in data.mappings:
        drafts.setdefault(name, MappingDraft()).read(file)
    use = TableUse(data.reading.sheet, data.label, data.left_out, data.classes)
    origin = DataOrigin(place, use, "", None, data.bytes_max or default_limit(), data.reading)
    return arrange_tables(origin, data.tables, drafts)


def arrange_tables(
    first: DataOrigin, places: Mapping[str, Path | Cid], drafts: Mapping[str, MappingDraft]
) -> tuple[DataOrigin, ...]:
    """Their options name columns by the common names. first: the owner's limits for all tables,
    and how the first is read. It needs no node.

    Raises Invalid(`tables_malformed`), Unavailable(`data_missing`), and as the reader of tables,
    `MappingDraft` and `TableMapping.check`.
    """
    if not 0 < len(places) <= TABLES_MAX or not all(map(TABLE_NAME.fullmatch, places)):
        why = f"give 1 to {TABLES_MAX} tables, with names of A-Z, a-z, digits, `_` and `-`"
        raise Invalid("tables_malformed", why)
    if unknown := drafts.keys() - places.keys():
        why = f"a mapping is for {quoted(min(unknown))}, but the tables are {listed([*places])}"
        raise Invalid("tables_malformed", why)
    origins: list[DataOrigin] = []
    for name, place in places.items():
        draft = drafts.get(name, MappingDraft())
        mapping = draft.finish()
        if isinstance(place, Path) and not place.exists():
            raise Unavailable("data_missing", f"{place} does not exist")
        if mapping and isinstance(place, Path) and place.is_file() and is_arrays(place):
            raise Invalid("mapping_malformed", f"{place} has arrays, but a mapping needs a table")
        given = replace(first.reading, sheet=first.use.table)
        reading = draft.options(DEFAULT_OPTIONS if origins else given)
        label, *text = mapping.common(*mapping.own(first.use.label, *reading.text))
        use = replace(first.use, table=reading.sheet, label=label, mapping=mapping)
        reading = replace(reading, text=tuple(text))
        origins.append(replace(first, name=name, place=place, use=use, reading=reading))
    is_simple = len(origins) == 1 and not origins[0].use.mapping
    return tuple(origins) if is_simple else _leave_out(origins, first.use.left_out)


def _leave_out(origins: Sequence[DataOrigin], wanted: Sequence[str]) -> tuple[DataOrigin, ...]:
    """Out of every table, under either name. A table that has such a column now must keep it, so
    that a new export cannot show it under another name."""
    aliases = {name: {column_key(name)} for name in wanted}
    for mapping in (origin.use.mapping for origin in origins):
        for name, keys in aliases.items():
            keys.update(map(column_key, (*mapping.common(name), *mapping.own(name))))
    hidden = {key for keys in aliases.values() for key in keys}
    headers = [read_own_names(origin) for origin in origins]
    seen = {column_key(name) for names in headers for name in names}
    unseen = [name for name, keys in aliases.items() if not keys & seen]
    if unseen and all(headers):
        raise Invalid("unknown_column", f"no table has a column {quoted(unseen[0])} to leave out")
    settled = []
    for origin, names in zip(origins, headers, strict=True):
        mapping = origin.use.mapping
        left_out = mapping.common(*(own for own in names or unseen if column_key(own) in hidden))
        dropped = {*map(column_key, (*hidden, *mapping.common(*hidden)))}
        dropped -= {*map(column_key, left_out)}
        mapping = replace(mapping, dropped=tuple(sorted(dropped)))
        settled.append(replace(origin, use=replace(origin.use, left_out=left_out, mapping=mapping)))
    return tuple(settled)


def read_own_names(origin: DataOrigin) -> list[str]:
    """The table's own. There are none yet for a dataset on the storage network."""
    from compute.studies.rows import FILE_COLUMN, LABEL_COLUMN
    from p2p_aios.tables.scanning import open_untyped

    if not isinstance(place := origin.place, Path):
        return []
    if has_images(place):
        names = [FILE_COLUMN, LABEL_COLUMN]
    elif place.is_dir():
        names = [each.name for each in choose_table(read_manifest(place), origin.use.table).columns]
    else:
        with open_untyped(place, origin.reading) as table:
            names = list({name: None for part in table.read() for name in part.column_names})
    origin.use.mapping.check(names, place)
    return names
