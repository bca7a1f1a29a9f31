"""Finds the shards among the files of a folder, and lists them for the readers of a batch.

A task gets one path as its input. For shards, that is a temporary folder with their list, so every
pass reads the same files, wherever they lie and whatever is written beside them.
"""

import json
import os
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path, PurePosixPath
from typing import Final
from urllib.parse import unquote

from compute.batch.record import RECORD_SUFFIX, is_partial
from compute.images.folders import OF_SYSTEMS, readable
from p2p_aios.errors import AiosError
from p2p_aios.system.refusal import attempting
from p2p_aios.tables import faults
from p2p_aios.tables.formats import TABLE_ENDINGS, unpacked_name
from p2p_aios.tables.names import listed

SHARDS_MAX: Final = 100_000
NOTES_MAX: Final = 10
ARROW_ENDINGS: Final = (".arrow", ".feather")
JSON_ENDINGS: Final = (".json", ".jsonl", ".ndjson")
_LIST: Final = ".aios-shards.json"
_ENDINGS: Final = (*TABLE_ENDINGS, *ARROW_ENDINGS, ".json", ".pq", ".parq")
_UNREAD_ENDINGS: Final = (
    *(".orc", ".avro", ".tfrecord", ".tfrecords", ".lance", ".snappy", ".deflate", ".lz4"),
    *(".crdownload", ".incomplete", ".part", "._copying_"),
)
_COMPANION: Final = re.compile(
    r"_(success|(common_)?metadata|(started|committed)_\w+)|(readme|licen[cs]e)(\.txt|\.rst)?"
    r"|dataset_(infos?|dict)\.json|thumbs\.db|desktop\.ini|(\._|~\$).*"
    r"|.*(\.crc|\.md|\.job\.json|\.parts(-\w+|\.lock)?|_\$folder\$)",
    re.IGNORECASE,
)
"""What programs write beside their tables."""
_OF_DATASETS: Final = re.compile(r"state\.json|cache-\w+\.arrow")
"""What Hugging Face keeps beside a `dataset_info.json`."""
_LOGS: Final = ("_delta_log", ".hoodie")
_NO_PARTITION: Final = "__HIVE_DEFAULT_PARTITION__"


@dataclass(frozen=True, slots=True)
class ShardFile:
    name: str
    """As the user knows it."""
    place: str
    """On this machine."""
    partition: dict[str, str | None] = field(default_factory=dict)
    """The columns that folders such as `year=2024` give it."""

    @contextmanager
    def reading(self, notes: list[str]) -> Iterator[Path]:
        """Give its path. Errors and new notes get its name instead."""
        known = len(notes)
        try:
            with attempting("data_unreadable", f"read {self.place}"):
                yield Path(self.place)
        except AiosError as fault:
            fault.message = fault.message.replace(self.place, self.name)
            raise
        notes[known:] = [note.replace(self.place, self.name) for note in notes[known:]]


@dataclass(frozen=True, slots=True)
class ShardList:
    title: str
    """Names them all in a message."""
    files: Sequence[ShardFile]
    left_out: Sequence[str] = ()
    """Files beside them that may hold data."""

    def save(self, folder: Path) -> None:
        with attempting("file_unwritable", f"write to {folder.parent}"):
            (folder / _LIST).write_text(json.dumps(asdict(self)), "ascii")

    def summarize(self, notes: Sequence[str], empty: Sequence[str]) -> list[str]:
        """Tell the user what gave no rows, and the first notes about single shards."""
        kinds = {"files that are left out": self.left_out, "shards without rows": empty}
        told = [f"{what}: {len(own):,} ({name_files(own)})" for what, own in kinds.items() if own]
        seen, hidden = set[str](), 0
        for number, note in enumerate(notes):
            # Many notes about an encoding must not hide one about a row that is left out.
            if (advice := note.rpartition(": ")[2]) in seen and number >= NOTES_MAX:
                hidden += 1
            else:
                seen.add(advice)
                told.append(note)
        return [*told, f"more such notes about other shards: {hidden:,}"] if hidden else told


def has_shards(path: Path) -> bool:
    """Tell whether a path from `open_sources` stands for shards."""
    return os.path.isfile(path / _LIST)


def list_shards(path: Path) -> ShardList:
    """List the files for which a path from `open_sources` stands."""
    fields = json.loads((path / _LIST).read_bytes())
    files = [ShardFile(**file) for file in fields["files"]]
    return ShardList(fields["title"], files, fields["left_out"])


def walk_folder(folder: Path, above: tuple[Path, ...] = ()) -> Iterator[str]:
    """Give the relative paths of all files, except those in hidden folders. Links are followed.

    Raises Unavailable(`data_unreadable`).
    """
    real = folder.resolve()
    if any(outer.is_relative_to(real) for outer in above):
        return
    with attempting("data_unreadable", f"read {folder}"):
        names = os.listdir(folder)
    for name in names:
        if name.startswith(".") or name in OF_SYSTEMS or not os.path.isdir(folder / name):
            yield name
        else:
            yield from (f"{name}/{inner}" for inner in walk_folder(folder / name, (*above, real)))


def choose_shards(folder: str, files: Collection[str]) -> tuple[list[str], list[str]]:
    """Divide a folder's relative paths into its shards, in order, and what else may hold data.

    Raises Invalid(`data_file_malformed`) if the shards would not be all its rows, or more.
    """
    shards, left_out = [], []
    for file in sorted(files, key=_natural_order):
        path = PurePosixPath(file)
        if any(step in _LOGS for step in path.parts):
            why = "a table of Delta Lake or Hudi keeps deleted rows in its files: export it first"
            raise faults.malformed(folder, why)
        ending = unpacked_name(file).suffix.lower()
        is_saved = str(path.with_name("dataset_info.json")) in files
        if is_companion(path.name) or (is_saved and _OF_DATASETS.fullmatch(path.name)):
            continue
        if any(map(_is_hidden, path.parts)):
            left_out += [file] if ending in _ENDINGS else []
        elif ending in _UNREAD_ENDINGS:
            why = "it is incomplete, or in a format that AIOS does not read: save it as Parquet"
            raise faults.malformed(f"{folder}/{file}", f"{why}, or move it away")
        elif file + RECORD_SUFFIX in files or is_partial(file):
            left_out.append(file)
        # Hadoop writes part-00000, and Beam rows.csv-00000-of-00003.
        elif ending in ("", *_ENDINGS) or re.search(r"\d{4}$|^\.c?\d+$", ending):
            shards.append(file)
        else:
            left_out.append(file)
    return shards, left_out


def is_companion(name: str) -> bool:
    """Tell whether a file of this name only describes or marks the tables beside it."""
    return _COMPANION.fullmatch(name) is not None


def read_partition(file: str) -> dict[str, str | None]:
    """Read the folders `key=value` of a relative path, as Hive writes them."""
    pairs = (step.partition("=") for step in readable(file).split("/")[:-1])
    return {
        unquote(key): None if value == _NO_PARTITION else unquote(value)
        for key, sign, value in pairs
        if key and sign
    }


def name_files(files: Sequence[str]) -> str:
    """Name the first files for a message, without their folders."""
    names = [readable(file.rpartition("/")[2]) for file in files[:5]]
    return listed(names) + (", …" if len(files) > len(names) else "")


def _is_hidden(step: str) -> bool:
    return step.startswith(".") or step in OF_SYSTEMS or (step.startswith("_") and "=" not in step)


def _natural_order(file: str) -> tuple[list[list[str | int]], str]:
    """Folder by folder, with digits as numbers. It depends on no locale or file system."""
    steps = (enumerate(re.split("([0-9]+)", step)) for step in readable(file).split("/"))
    return [[int(run) if place % 2 else run for place, run in step] for step in steps], file
