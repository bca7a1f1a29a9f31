"""Makes a node's folder from a backup. The file may be damaged or hostile."""

import json
import os
import shutil
import struct
from pathlib import Path
from tempfile import mkdtemp
from typing import BinaryIO, Final
from zipfile import ZIP_STORED, BadZipFile, ZipFile, ZipInfo

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.backup.contents import (
    CONFIG,
    DATA,
    FORMAT,
    SUMMARY,
    BackupContents,
    BackupProgress,
    BackupTally,
)
from p2p_aios.node.config import load_config
from p2p_aios.node.identity import load_genesis
from p2p_aios.node.voting.restoring import JOURNAL, begin_restored
from p2p_aios.store.formats import check_format
from p2p_aios.system.files import sync_folder
from p2p_aios.system.refusal import attempting, reason
from p2p_aios.types.genesis import chain_id

SUMMARY_BYTES_MAX: Final = 4096
DEPTH_MAX: Final = 16
"""Largest number of parts in the name of a file."""
_MALFORMED: Final = (BadZipFile, EOFError, ValueError, OverflowError, RuntimeError, struct.error)
"""What `zipfile` and `json` raise for input that they cannot use."""


def restore_backup(file: Path, folder: Path, progress: BackupProgress) -> BackupContents:
    """Make `folder`, which must not exist. After an error, it still does not.

    Raises Invalid: `folder_exists`, `backup_missing`, `backup_damaged`; Unavailable:
    `disk_too_full`, `folder_unwritable`; as `check_format`, `load_config` and `load_genesis`.
    """
    if os.path.lexists(folder):
        raise _exists(folder)
    try:
        source = file.open("rb")
    except OSError as error:
        raise Invalid("backup_missing", f"cannot read {file}: {reason(error)}") from None
    with attempting("folder_unwritable", f"write {folder}"), source:
        folder.parent.mkdir(parents=True, exist_ok=True)
        draft = Path(mkdtemp(prefix=".restoring-", dir=folder.parent)).resolve()
        try:
            contents = _finish(file, draft, _unpack(file, source, draft, progress))
            _give_name(draft, folder)
            return contents
        finally:
            shutil.rmtree(draft, ignore_errors=True)


def _unpack(file: Path, source: BinaryIO, draft: Path, progress: BackupProgress) -> BackupTally:
    try:
        with ZipFile(source) as archive:
            entries = archive.infolist()
            size = _check_entries(file, entries, os.fstat(source.fileno()).st_size)
            checksum = _read_summary(file, archive)
            if (free := shutil.disk_usage(draft).free) < size:
                raise Unavailable(
                    "disk_too_full", f"{free >> 20} MiB are free, but {file} needs {size >> 20} MiB"
                )
            tally = BackupTally(size, progress)
            for entry in entries:
                if entry.filename != SUMMARY:
                    _extract(archive, entry, draft, tally)
    except (*_MALFORMED, FileExistsError, NotADirectoryError):
        raise _damaged(file, "it is cut off, changed, or no backup of a node") from None
    if tally.sha256 != checksum:
        raise _damaged(file, "its checksum is wrong")
    return tally


def _check_entries(file: Path, entries: list[ZipInfo], file_bytes: int) -> int:
    """Returns the size of all files. It cannot exceed that of the backup."""
    for entry in entries:
        parts = entry.filename.split("/")
        if {"", ".", ".."} & set(parts) or len(parts) > DEPTH_MAX or parts[:2] == [DATA, JOURNAL]:
            raise _damaged(file, "it has a file with a name that no backup has")
        if entry.compress_type != ZIP_STORED or not 0 <= entry.header_offset < file_bytes:
            raise _damaged(file, "it was not written by `aios node backup`")
    size = sum(max(entry.file_size, entry.compress_size) for entry in entries)
    if size > file_bytes:
        raise _damaged(file, "its files are larger than itself")
    return size


def _read_summary(file: Path, archive: ZipFile) -> object:
    """Returns the checksum."""
    if not {SUMMARY, CONFIG} <= set(archive.namelist()):
        raise _damaged(file, "it is no backup of a node")
    with archive.open(SUMMARY) as text:
        summary = json.loads(text.read(SUMMARY_BYTES_MAX))
    if not isinstance(summary, dict) or type(summary.get("format")) is not int:
        raise _damaged(file, f"{SUMMARY} names no format")
    check_format(file, max(summary["format"], FORMAT), FORMAT)
    return summary.get("sha256")


def _extract(archive: ZipFile, entry: ZipInfo, draft: Path, tally: BackupTally) -> None:
    """Every entry becomes a plain file, so none can lead out of the folder."""
    path = draft / entry.filename
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with open(handle, "wb") as target, archive.open(entry) as source:
        tally.copy(entry.filename, source, target)
        target.flush()
        os.fsync(handle)


def _finish(file: Path, draft: Path, tally: BackupTally) -> BackupContents:
    node = load_config(draft / CONFIG).node
    carried = {draft / name for name in tally.names}
    needed = {node.genesis, node.peer_key, node.validator_key or node.peer_key}
    # With another folder for its data, the node could find an old journal.
    if node.data != draft / DATA or not needed <= carried:
        raise _damaged(file, f"its {CONFIG} names files that are not in it")
    chain = chain_id(load_genesis(node.genesis))
    if node.validator_key is not None:
        begin_restored(node.data)
    for inner, _, _ in os.walk(draft):
        sync_folder(Path(inner))
    return tally.contents(chain, is_validator=node.validator_key is not None)


def _give_name(draft: Path, folder: Path) -> None:
    try:
        folder.mkdir(mode=0o700)  # a rename alone would replace an empty folder of somebody else
    except FileExistsError:
        raise _exists(folder) from None
    draft.replace(folder)
    sync_folder(folder.parent)


def _exists(folder: Path) -> Invalid:
    return Invalid("folder_exists", f"{folder} already exists; choose a new folder")


def _damaged(file: Path, why: str) -> Invalid:
    return Invalid("backup_damaged", f"{file} cannot be used: {why}. Nothing was restored")
