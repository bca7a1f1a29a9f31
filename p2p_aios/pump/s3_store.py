"""Datasets under a prefix in S3, with the same files as in a folder.

Chunks go there as they are made, and the manifest last. The journal stays in a local folder, so
only this machine can go on with an unfinished dataset.
"""

import hashlib
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.pump.intake import holding
from p2p_aios.pump.journal import JOURNAL
from p2p_aios.tables import s3
from p2p_aios.tables.dataset import CHUNKS, MANIFEST, SUFFIX
from p2p_aios.units import Cid


@dataclass(frozen=True, slots=True)
class S3Store:
    """A prefix as a `ChunkStore`. It deletes nothing, because no lock keeps other machines out."""

    prefix: str
    scratch: Path

    def _name(self, cid: Cid) -> str:
        return f"{self.prefix}/{CHUNKS}/{format_cid(cid)}{SUFFIX}"

    def has(self, cid: Cid) -> bool:
        return s3.exists(self._name(cid))

    def take(self, cid: Cid, draft: Path) -> None:
        s3.upload(draft, self._name(cid))
        draft.unlink()

    def fetch(self, cid: Cid) -> Path:
        """The file stays until the next one is fetched."""
        if not self.has(cid):
            raise Invalid("chunk_missing", f"there is no {self._name(cid)}: copy the dataset again")
        shutil.rmtree(folder := self.scratch / CHUNKS, ignore_errors=True)
        folder.mkdir()
        s3.download(self._name(cid), path := folder / (format_cid(cid) + SUFFIX))
        return path

    def held(self) -> Iterator[Cid]:
        return iter(())

    def drop(self, cid: Cid) -> None:
        """The chunk stays: the manifest of another machine may name it."""


def journal_folder(dataset: Path, work: Path) -> Path:
    """Where a pump works on a dataset. work: has a folder for each prefix."""
    if not s3.is_s3(dataset):
        return dataset
    return work / hashlib.sha256(s3.object_key(dataset).encode()).hexdigest()[:16] / "dataset"


def find_unfinished(dataset: Path, work: Path) -> Path:
    """As `journal_folder`. Raises Invalid(`dataset_missing`) for a prefix without a journal."""
    folder = journal_folder(dataset, work)
    if s3.is_s3(dataset) and not (folder / JOURNAL).exists():
        name = f"s3://{s3.object_key(dataset)}"
        raise Invalid("dataset_missing", f"this machine has no unfinished pump for {name}")
    return folder


@contextmanager
def open_prefix(dataset: Path, work: Path | None = None) -> Iterator[tuple[Path, S3Store]]:
    """A folder with the manifest, and the chunks. With `work`, a pump can fill them.

    Raises as `tables.s3`, Invalid(`dataset_exists`), Unavailable(`dataset_busy`).
    """
    prefix = f"s3://{s3.object_key(dataset)}"
    with TemporaryDirectory(prefix="aios-s3-") as scratch:
        folder = journal_folder(dataset, work) if work else Path(scratch)
        try:
            with _mirroring(f"{prefix}/{MANIFEST}", folder, is_written=work is not None):
                yield folder, S3Store(prefix, Path(scratch))
        except AiosError as fault:
            fault.message = fault.message.replace(str(folder), prefix)
            raise


@contextmanager
def _mirroring(name: str, folder: Path, *, is_written: bool) -> Iterator[None]:
    manifest = folder / MANIFEST
    if not is_written:
        _fetch_manifest(name, manifest)
        yield
        return
    folder.parent.mkdir(0o700, parents=True, exist_ok=True)
    with holding(folder.parent):
        folder.mkdir(exist_ok=True)
        if not (folder / JOURNAL).exists():
            _fetch_manifest(name, manifest)
        before = manifest.read_bytes() if manifest.exists() else None
        yield
        if _fetch_manifest(name, folder / "published") != before:
            raise Invalid(
                "dataset_exists", f"{name} has changed since this pump began: run it anew"
            )
        s3.upload(manifest, name, overwrite=before is not None)
        shutil.rmtree(folder.parent)


def _fetch_manifest(name: str, path: Path) -> bytes | None:
    path.unlink(missing_ok=True)
    if not s3.exists(name):
        return None
    s3.download(name, path)
    return path.read_bytes()
