"""The owner of the data in `aios testnet demo --data`, who works with `aios` like everybody.

She has a table of handwritten digits in SQLite, and wants others to train with it: each contributor
with a third of the rows. In `--full`, the owner has CSV files of a census instead.
"""

import shutil
import sqlite3
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from compute.models.local_data import LocalData
from p2p_aios.types.datasets import DatasetId, DataUse, Purpose
from p2p_aios.units import PublicKey
from testnet.demo.programs import run_aios

TABLE: Final = "digits"
LABEL: Final = "digit"
TERMS: Final = ("research", "non-commercial")
PURPOSE: Final = Purpose.RESEARCH
"""Of the task. The terms allow it."""
DAYS: Final = 0.05
"""For how long providers keep the datasets: about an hour."""


@dataclass(frozen=True, slots=True)
class StoredDataset:
    """A dataset that is on the storage network, and on the chain."""

    folder: Path
    object: str
    """CID on the storage network."""
    id: DatasetId
    rows: int


@dataclass(frozen=True, slots=True)
class DataOwner:
    """Runs the commands of the owner."""

    folder: Path
    """For her files."""
    key: Path

    async def run(self, url: str, *commands: Sequence[object]) -> list[Any]:
        """Run `aios` commands through the node at `url`, with her key."""
        signed = [(*words, "--key", self.key) for words in commands]
        return await run_aios(self.folder / "home", url, signed)

    @property
    def database(self) -> Path:
        return self.folder / "school.db"

    def write_table(self, parts: Sequence[LocalData]) -> int:
        """Create her table: a row for each image, with 64 grey values from 0 to 1."""
        shutil.rmtree(self.folder, ignore_errors=True)  # from an earlier run
        self.folder.mkdir(parents=True)
        pixels = [f"p{number:02}" for number in range(parts[0].x.shape[1])]
        marks = ", ".join("?" * (2 + len(pixels)))
        rows = [
            (part, int(label), *map(float, row))
            for part, data in enumerate(parts, start=1)
            for row, label in zip(data.x, data.y, strict=True)
        ]
        columns = ", ".join(f"{pixel} REAL" for pixel in pixels)
        with sqlite3.connect(self.database) as database:
            database.execute(
                f"CREATE TABLE {TABLE} (id INTEGER PRIMARY KEY, part INTEGER, {LABEL} INTEGER, "
                f"{columns})"
            )
            names = ", ".join(("part", LABEL, *pixels))
            database.executemany(f"INSERT INTO {TABLE} ({names}) VALUES ({marks})", rows)
        database.close()
        return len(rows)

    async def pump(self, url: str, parts: int) -> list[tuple[Path, int]]:
        """Copy each part of the table into a dataset. Returns their folders and numbers of rows."""
        folders = [self.folder / f"digits-{part}" for part in range(1, parts + 1)]
        made = await self.run(
            url,
            *(
                (
                    *("pump", "in", self.database, folder),
                    *("--query", f"SELECT * FROM {TABLE} WHERE part = {part}"),
                    *("--drop", "id", "--drop", "part"),
                )
                for part, folder in enumerate(folders, start=1)
            ),
        )
        return [(folder, int(each["rows"])) for folder, each in zip(folders, made, strict=True)]

    async def store(self, url: str, folders: Sequence[Path]) -> list[str]:
        """Encrypt datasets, and pay providers for their storage. Returns their CIDs."""
        stored = await self.run(url, ("storage", "put", *folders, "--days", DAYS))
        return [str(each["object"]) for each in stored]

    async def register(
        self, url: str, folders: Sequence[Path], objects: Sequence[str], label: str = LABEL
    ) -> list[DatasetId]:
        """Record datasets on the chain, with their terms of use."""
        terms = [word for term in TERMS for word in ("--use", term)]
        sent = await self.run(
            url,
            *(
                ("data", "register", folder, "--label", label, "--object", object, *terms)
                for folder, object in zip(folders, objects, strict=True)
            ),
        )
        events = [event for each in sent for event in each["receipt"]["events"]]
        return [DatasetId(bytes.fromhex(event["dataset"])) for event in events]

    async def grant(
        self, url: str, datasets: Sequence[StoredDataset], readers: Sequence[PublicKey]
    ) -> None:
        """Let each reader read one dataset."""
        pairs = zip(datasets, readers, strict=True)
        commands = [("storage", "grant", each.object, reader.hex()) for each, reader in pairs]
        await self.run(url, *commands)

    async def compare(self, url: str, datasets: Sequence[StoredDataset]) -> None:
        """Fetch datasets from the network, and compare them with their records.

        Raises Unavailable(`check_failed`) if one differs.
        """
        commands: list[tuple[object, ...]] = []
        for each in datasets:
            copy = each.folder.with_name(f"{each.folder.name}-again")
            commands.append(("storage", "get", each.object, "--out", copy))
            commands.append(("data", "verify", each.id.hex(), copy))
        await self.run(url, *commands)


def use_of(datasets: Sequence[StoredDataset]) -> DataUse:
    """What a task says about these datasets."""
    return DataUse(tuple(sorted(each.id for each in datasets)), PURPOSE)
