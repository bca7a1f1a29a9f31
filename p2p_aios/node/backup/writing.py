"""Writes the backup of a node, which may be running."""

import json
import os
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing
from io import BytesIO
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import IO, Any, Final
from zipfile import ZipFile, ZipInfo

import tomlkit

from p2p_aios.documents import decode_text, read_file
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
from p2p_aios.node.config import CONFIG_BYTES_MAX, NodeConfig, load_config
from p2p_aios.node.identity import load_genesis
from p2p_aios.node.voting.restoring import JOURNAL
from p2p_aios.store.copying import open_copy
from p2p_aios.store.lmdb import DATA_FILE
from p2p_aios.store.tail import TAIL_FILE
from p2p_aios.system.files import open_result, sync_folder
from p2p_aios.system.refusal import reason
from p2p_aios.types.genesis import chain_id

OWN_SETTINGS: Final = ("genesis", "peer_key", "validator_key", "checkpoint")
"""Their files belong to the node, wherever they are. Others belong to it only in its folder."""
BESIDE: Final = ("*.pem", "*.pub", "entry.json", "founding.json", "tls/*")
"""Files in the node's folder that no setting names, such as the key of the validator's owner."""
LEFT_OUT: Final = (
    *(JOURNAL, "history", "bitcoin", "chain/compacting", "rounds"),
    *("blobs/incoming", "blobs/uploads", "blobs/quarantine", "blobs/transit"),
)
"""Folders in `data`. Except for the journal, the node makes them again, or its clients do."""
ALWAYS: Final = ("archive",)
"""Folders in `data` that go even with the keys only. The index of an archive names what is paid."""
PASSING: Final = ("lock.mdb", ".lock", "-wal", "-shm", "gateway.log")
"""Endings of files that mean nothing without the process that wrote them."""


def write_backup(
    config_file: Path, out: Path, progress: BackupProgress, *, is_keys_only: bool = False
) -> BackupContents:
    """Write the file `out`, which only its owner can read. It is complete or unchanged.

    Raises Invalid(`backup_misplaced`); Unavailable: `backup_failed`, `file_unwritable`; and as
    `load_config`, `load_genesis` and `open_copy`.
    """
    config = load_config(config_file)
    chain = chain_id(load_genesis(config.node.genesis))
    text, files = _portable(config_file, config)
    data, target = config.node.data, out.resolve()
    needed = [path.resolve() for path in (config_file, *files.values())]
    if target.is_relative_to(data.resolve()) or target in needed:
        raise Invalid("backup_misplaced", f"{out} is a part of the node; choose another place")
    stored = _list_data(data, is_keys_only)
    tally = BackupTally(sum(_size_of(path) for path in stored), progress)
    with open_result(out, is_private=True) as file:
        with ZipFile(file, "w") as archive:
            _add(archive, tally, CONFIG, BytesIO(text.encode()))
            for name, path in files.items():
                _add_file(archive, tally, name, path, is_needed=True)
            for path in stored:
                _add_file(archive, tally, f"{DATA}/{path.relative_to(data)}", path)
            archive.writestr(SUMMARY, json.dumps({"format": FORMAT, "sha256": tally.sha256}))
        file.flush()
        os.fsync(file.fileno())
    sync_folder(out.parent)
    return tally.contents(chain, is_validator=config.node.validator_key is not None)


def _portable(config_file: Path, config: NodeConfig) -> tuple[str, dict[str, Path]]:
    """The configuration for the restored folder, and the files that go with it, by their names.

    The file with the passphrase is never among them.
    """
    folder = config_file.parent.resolve()
    document: Any = tomlkit.parse(decode_text(read_file(config_file, CONFIG_BYTES_MAX)))
    beside = (path for pattern in BESIDE for path in sorted(folder.glob(pattern)))
    files = {str(path.relative_to(folder)): path for path in beside}
    for section, setting, path in _paths_of(document, config):
        is_inside = path.is_relative_to(folder)
        name = str(path.relative_to(folder) if is_inside else path)
        if setting == "data":
            name = DATA
        elif setting in OWN_SETTINGS and not is_inside:
            name = f"{setting}/{path.name}"
        if setting in OWN_SETTINGS or (is_inside and path.is_file()):
            files[name] = path
            files[str(Path(name).with_suffix(".pub"))] = path.with_suffix(".pub")
        document[section][setting] = name
    required = (config.node.genesis, config.node.peer_key, config.node.validator_key)
    required_paths = [_plain(path) for path in required if path is not None]
    secret = config.node.passphrase_file and _plain(config.node.passphrase_file)
    return tomlkit.dumps(document), {
        name: path
        for name, path in files.items()
        if path in required_paths or (os.path.isfile(path) and path != secret)
    }


def _paths_of(document: Any, config: NodeConfig) -> list[tuple[str, str, Path]]:
    """Section, name and value of each setting that is a path."""
    return [
        (section, setting, _plain(value))
        for section in document
        for setting in document[section]
        if isinstance(value := getattr(getattr(config, section), setting), Path)
    ]


def _plain(path: Path) -> Path:
    return Path(os.path.normpath(path))


def _list_data(data: Path, is_keys_only: bool) -> list[Path]:
    """Databases come first. Then every file that they name is in the backup, unless the node has
    deleted it meanwhile; and a node can cope with files that its databases do not know. The chain's
    tail goes before its database, which by then either fits it or has taken it over."""
    found = list(_walk(data, data, is_keys_only))
    return sorted(
        found,
        key=lambda path: (
            path.name != TAIL_FILE,
            path.name != DATA_FILE,
            path.suffix != ".sqlite",
            path,
        ),
    )


def _walk(data: Path, folder: Path, is_flat: bool) -> Iterator[Path]:
    try:
        entries = list(folder.iterdir())
    except FileNotFoundError:
        return
    except OSError as error:
        raise _unreadable(folder, reason(error)) from None
    for path in entries:
        if path.name.startswith(".") or str(path.relative_to(data)) in LEFT_OUT:
            continue
        if path.is_dir() and (not is_flat or path.name in ALWAYS):
            yield from _walk(data, path, is_flat)
        elif path.is_file() and not path.name.endswith(PASSING):
            yield path


def _size_of(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0


def _add_file(
    archive: ZipFile, tally: BackupTally, name: str, path: Path, *, is_needed: bool = False
) -> None:
    with ExitStack() as stack:
        try:
            source = _open_consistent(stack, path)
        except OSError as error:
            if isinstance(error, FileNotFoundError) and not is_needed:
                return
            raise _unreadable(path, reason(error)) from None
        except sqlite3.Error as error:
            raise _unreadable(path, str(error)) from None
        _add(archive, tally, name, source)


def _open_consistent(stack: ExitStack, path: Path) -> IO[bytes]:
    if path.name == DATA_FILE:
        return stack.enter_context(open_copy(path.parent))
    if path.suffix != ".sqlite":
        return stack.enter_context(path.open("rb"))
    copy = stack.enter_context(NamedTemporaryFile())  # noqa: SIM115
    with (
        closing(sqlite3.connect(f"{path.as_uri()}?mode=rw", uri=True)) as original,
        closing(sqlite3.connect(copy.name)) as target,
    ):
        original.backup(target)
    return copy


def _add(archive: ZipFile, tally: BackupTally, name: str, source: IO[bytes]) -> None:
    entry = ZipInfo(name)
    entry.external_attr = 0o100600 << 16
    with archive.open(entry, "w", force_zip64=True) as target:
        tally.copy(name, source, target)


def _unreadable(path: Path, why: str) -> Unavailable:
    return Unavailable("backup_failed", f"cannot read {path}: {why}. No backup was written")
