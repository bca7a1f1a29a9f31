"""Finds the privacy account of some data, without a running site."""

from pathlib import Path
from typing import TYPE_CHECKING

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from compute.privacy.accounts import DataAccount


def find_account(home: Path, place: Path | Cid, encoding: str = "") -> "DataAccount":
    """Raises Unavailable(`data_missing`), as `load_table` for a wrong encoding, and as
    `read_account` and `read_manifest`."""
    from compute.contributor.data.row_names import name_rows
    from compute.contributor.data.tables import first_chunks
    from compute.privacy.accounts import ACCOUNTS, name_cids, name_place, read_account
    from p2p_aios.tables.dataset import read_manifest
    from p2p_aios.tables.options import TableOptions
    from p2p_aios.tables.reader import TablePurpose, load_table

    if isinstance(place, Path) and not place.exists():
        raise Unavailable("data_missing", f"{place} does not exist")
    names = name_place(place)
    if isinstance(place, Path) and place.is_dir():
        names = names.union(*map(name_cids, map(first_chunks, read_manifest(place).tables)))
    elif isinstance(place, Path):
        options, purpose = TableOptions(encoding=encoding), TablePurpose(keeps_apart=False)
        try:
            names |= name_rows(load_table(place, options, purpose).table)
        except Invalid as fault:  # It may need other options, or be no table.
            # Without its rows, a new export of known data would seem to have cost nothing.
            if "--encoding" in fault.message:
                raise
    return read_account(home / ACCOUNTS, names)
