"""Turns what a user names as the input of a batch into one path on this machine.

That is a file, a folder of images, or the list of `shard_files`. Several names keep their order.
"""

import hashlib
import json
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

from compute.batch.record import RECORD_SUFFIX, partial_name
from compute.batch.shard_files import (
    SHARDS_MAX,
    ShardFile,
    ShardList,
    choose_shards,
    is_companion,
    list_shards,
    name_files,
    read_partition,
    walk_folder,
)
from compute.batch.shard_files import has_shards as has_shards
from compute.images.folders import ENTRIES_MAX, endangered, is_image_folder, list_images
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.progress import OnStep, quietly
from p2p_aios.tables import faults
from p2p_aios.tables.dataset import CHUNKS, MANIFEST
from p2p_aios.tables.s3 import download_all, full_name, is_prefix, is_s3, list_objects, local_copy

BatchSources = str | Path | Sequence[str | Path]
"""Files, folders, objects or prefixes of S3."""


def name_sources(sources: BatchSources) -> tuple[str, ...]:
    """Name inputs independently of the working folder. Raises Invalid(`data_file_missing`)."""
    names = [sources] if isinstance(sources, str | os.PathLike) else list(sources)
    if not names or "" in names:  # An empty variable must not send the working folder.
        raise Invalid("data_file_missing", "name a file or a folder as the input")
    return tuple(map(full_name, names))


@contextmanager
def open_sources(
    names: Sequence[str],
    out: str | Path,
    on_progress: OnStep = quietly,
    takes_images: Callable[[], bool] = lambda: True,
) -> Iterator[Path]:
    """Find the files of an input, and download those in S3. names: from `name_sources`.

    takes_images: is asked about a folder with images. If not, its tables are the input.
    Raises Invalid: `data_file_missing`, `output_is_input`; as `choose_shards` and `download_all`.
    """
    out, first = full_name(out), names[0]
    on_share = partial(on_progress, "downloading the input")
    if len(names) == 1 and not _is_folder(first):
        _check_file(first, out)
        with local_copy(first, on_share) as path:
            yield path
        return
    has_images = len(names) == 1 and not is_s3(first) and is_image_folder(Path(first))
    if has_images and (takes_images() or not _list_folder(first, out).files):
        if os.path.exists(out) and endangered(Path(first), Path(out)):
            raise _is_input(out)
        yield Path(first)
        return
    shards = _list_sources(names, out)
    with TemporaryDirectory(prefix="aios-shards-") as folder:
        files = [
            replace(file, place=f"{folder}/{number}/{Path(file.name).name}")
            if is_s3(file.name)
            else file
            for number, file in enumerate(shards.files)
        ]
        download_all({file.name: Path(file.place) for file in files if is_s3(file.name)}, on_share)
        replace(shards, files=files).save(Path(folder))
        try:
            yield Path(folder)
        except AiosError as fault:
            fault.message = fault.message.replace(folder, shards.title)
            raise


def hash_source(path: Path) -> bytes:
    """Hash a file or all shards. Of a folder of images, only the names count."""
    if has_shards(path):
        hasher = hashlib.sha256()
        for shard in list_shards(path).files:
            with shard.reading([]) as file:
                hasher.update(hash_source(file / MANIFEST if file.is_dir() else file))
            hasher.update(json.dumps(shard.partition).encode())
        return hasher.digest()
    if path.is_dir():
        return sha256(os.fsencode("\0".join(list_images(path).files)))
    with path.open("rb") as content:
        return hashlib.file_digest(content, "sha256").digest()


def _is_folder(name: str) -> bool:
    return is_prefix(name) if is_s3(name) else os.path.isdir(name)


def _list_sources(names: Sequence[str], out: str) -> ShardList:
    title = names[0] + (f" and {len(names) - 1:,} more" if len(names) > 1 else "")
    files, left_out = list[ShardFile](), list[str]()
    for name in names:
        if _is_folder(name):
            inner = _list_folder(name, out)
            if not inner.files:
                others = f"; left out: {name_files(inner.left_out)}" if inner.left_out else ""
                rule = "a batch takes tables, or one folder of images on this machine"
                raise Invalid("data_file_missing", f"{name} has no table: {rule}{others}")
            files += inner.files
            left_out += inner.left_out
        elif not is_companion(Path(name).name):  # A shell's * also finds _SUCCESS.
            _check_file(name, out)
            files.append(ShardFile(name, name))
    if not files:
        raise Invalid("data_file_missing", f"none of these is a table: {name_files(names)}")
    if len(files) > SHARDS_MAX:
        raise faults.too_large(title, f"a batch may have {SHARDS_MAX:,} shards")
    seen = set[str]()
    for file in files:
        if (real := _locate(file.name)) in seen:
            raise faults.ambiguous(file.name, "the input has this file twice: name it only once")
        seen.add(real)
    return ShardList(title, files, left_out)


def _list_folder(folder: str, out: str) -> ShardList:
    if os.path.isfile(f"{folder}/{MANIFEST}") and os.path.isdir(f"{folder}/{CHUNKS}"):
        if os.path.exists(out) and Path(out).resolve().parent == Path(folder, CHUNKS).resolve():
            raise _is_input(out)
        return ShardList(folder, [ShardFile(folder, folder)])
    entries = list_objects(folder) if is_s3(folder) else walk_folder(Path(folder))
    if len(paths := set(islice(entries, ENTRIES_MAX + 1))) > ENTRIES_MAX:
        raise faults.too_large(folder, f"it has more than {ENTRIES_MAX:,} files")
    shards, others = choose_shards(folder, paths)
    files = []
    for shard in shards:
        _check_file(name := f"{folder}/{shard}", out)
        files.append(ShardFile(name, name, read_partition(shard)))
    own = (out, partial_name(out))
    return ShardList(folder, files, [file for file in others if f"{folder}/{file}" not in own])


def _check_file(name: str, out: str) -> None:
    """Refuse a file that cannot be read, or that the batch would replace."""
    for written in (out, out + RECORD_SUFFIX, partial_name(out)):
        with suppress(OSError):  # What does not exist cannot be lost.
            if name == written or os.path.samefile(written, name):
                raise _is_input(written)
    if not (is_s3(name) or os.path.isfile(name)):
        why = "is no regular file; a batch reads it twice" if os.path.exists(name) else "is missing"
        raise Invalid("data_file_missing", f"{name} {why}")


def _is_input(out: str) -> Invalid:
    return Invalid("output_is_input", f"this command reads {out}; choose another name for --out")


def _locate(name: str) -> str:
    """Only folders are resolved: in a cache, two equal shards are links to one file."""
    return name if is_s3(name) else str(Path(name).parent.resolve() / Path(name).name)
