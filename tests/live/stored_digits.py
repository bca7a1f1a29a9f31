"""A table of handwritten digits, as a dataset at the providers of a testnet."""

from pathlib import Path

from testnet.demo.owner import DAYS, LABEL, TABLE, TERMS, DataOwner
from testnet.folder.digits import divide_among
from tests.live.aios_here import AiosHere


def store_digits(aios: AiosHere, owner: DataOwner) -> tuple[Path, str]:
    """The folder of the dataset, and its CID."""
    folder = owner.folder / "digits"
    owner.write_table(divide_among(1))
    columns = ("--drop", "id", "--drop", "part")
    aios("pump", "in", owner.database, folder, "--query", f"SELECT * FROM {TABLE}", *columns)
    return folder, aios("storage", "put", folder, "--days", DAYS)["object"]


def register_digits(aios: AiosHere, folder: Path, cid: str) -> str:
    """The id of the dataset on the chain."""
    terms = [word for term in TERMS for word in ("--use", term)]
    sent = aios("data", "register", folder, "--label", LABEL, "--object", cid, *terms)
    (registered,) = sent["receipt"]["events"]
    return registered["dataset"]
