"""Hashes the files of models, and remembers the hashes of large ones between processes.

A remembered hash counts while the file has the same *stamp*. Programs can set the time of a file's
content, but not that of its inode. Both move in ticks, so a write within the tick of the last one
leaves no trace. Hashing therefore begins only when that tick is over. Some disks, such as
reproducible images, have no true times, so the stamp also covers samples of the content.
"""

import hashlib
import os
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from rich.filesize import decimal

from compute.pretrained.config import malformed
from p2p_aios.errors import Invalid
from p2p_aios.progress import LongStep, OnStep, quietly
from p2p_aios.system.disk import HASH_BYTES_MAX, trim_cache
from p2p_aios.system.files import replace_file
from p2p_aios.system.paths import find_home
from p2p_aios.system.refusal import warn_if_home_is_read_only

REMEMBERED_BYTES_MIN: Final = 16 << 20
LONG_BYTES: Final = 10**9
"""From this size on, hashing and loading are also told where no bar is shown."""
CHUNK_BYTES: Final = 1 << 20
TICK_S: Final = 0.03
COARSE_TICK_S: Final = 2.1
"""Of disks whose times are whole seconds."""
SKEW_S_MAX: Final = 3600
"""So far the clock of a network disk may be behind ours."""
NOTE_DIGITS: Final = 4
"""Of a note's name. That bounds the number of notes: files with the same digits share one."""
SAMPLES: Final = 64
SAMPLE_BYTES: Final = 4096
_DIGEST_CHARS: Final = 64


class _Stamp(NamedTuple):
    device: int
    inode: int
    size: int
    modified_ns: int
    changed_ns: int
    samples: bytes


_NOTES: Final[dict[str, bytes]] = {}
"""Those that this process has written, by their names. They also serve without a writable disk."""


class FileHasher:
    """Gives the SHA-256 of files. Its methods raise Invalid(`pretrained_malformed`) and OSError."""

    def __init__(self, report: OnStep = quietly, is_renewed: bool = False) -> None:
        """is_renewed: trust no hash but those that this hasher has calculated."""
        self.report, self.is_renewed = report, is_renewed
        self._own: dict[_Stamp, str] = {}

    def hash(self, path: Path, title: str = "") -> str:
        """Recall or calculate a hash. title: what progress calls the file, if not by its name."""
        stamp = _stamp_of(path)
        if stamp.size < REMEMBERED_BYTES_MIN:
            return hashlib.sha256(path.read_bytes()).hexdigest()
        if known := self._own.get(stamp) if self.is_renewed else _recall(stamp):
            return known
        if time.time() - stamp.changed_ns / 1e9 < SKEW_S_MAX:
            is_fine = stamp.changed_ns % 10**9
            time.sleep(TICK_S if is_fine else COARSE_TICK_S)
        step, digest = sized_step(f"checking {title or path.name}", stamp.size), hashlib.sha256()
        with path.open("rb") as file:
            while chunk := file.read(CHUNK_BYTES):
                digest.update(chunk)
                self.report(step, min(1, file.tell() / stamp.size))
        if _stamp_of(path) != stamp:
            raise changed(path)
        self._remember(stamp, digest.hexdigest())
        return digest.hexdigest()

    def move(self, path: Path, target: Path) -> None:
        """Rename a file and keep its hash, though the time of its inode changes."""
        before = _stamp_of(path)
        after = _stamp_of(path.replace(target))
        if before in self._own and after._replace(changed_ns=before.changed_ns) == before:
            self._remember(after, self._own[before])

    def _remember(self, stamp: _Stamp, digest: str) -> None:
        name, self._own[stamp] = _note_name(stamp), digest
        _NOTES[name] = note = _note(stamp, digest.encode())
        if (home := find_home()) is not None:
            try:
                for folder in (home, home / "hashes"):
                    folder.mkdir(0o700, parents=True, exist_ok=True)
                replace_file(home / "hashes" / name, note)
                trim_cache((home / "hashes").glob("[0-9a-f]" * NOTE_DIGITS), HASH_BYTES_MAX)
            except OSError as error:
                warn_if_home_is_read_only(error)


@contextmanager
def unchanged(paths: Iterable[Path]) -> Iterator[None]:
    """Watch files while they are read. Raises Invalid(`pretrained_malformed`) and OSError."""
    stamps = {path: _stamp_of(path) for path in paths}
    yield
    for path, stamp in stamps.items():
        if _stamp_of(path) != stamp:
            raise changed(path)


def changed(path: Path) -> Invalid:
    return malformed(f"{path.name} has changed since it was opened; start the program again")


def sized_step(what: str, size: int) -> str:
    """Name a step that works through so many bytes."""
    step = f"{what} ({decimal(size)})"
    return LongStep(step) if size >= LONG_BYTES else step


def _stamp_of(path: Path) -> _Stamp:
    status, samples = path.stat(), hashlib.sha256()
    with path.open("rb") as file:
        for number in range(SAMPLES):
            file.seek(status.st_size * number // SAMPLES)
            samples.update(file.read(SAMPLE_BYTES))
    times = status.st_mtime_ns, status.st_ctime_ns
    return _Stamp(status.st_dev, status.st_ino, status.st_size, *times, samples.digest())


def _recall(stamp: _Stamp) -> str | None:
    name = _note_name(stamp)
    for note in (_NOTES.get(name, b""), _read_note(name)):
        if note == _note(stamp, digest := note[:_DIGEST_CHARS]):
            return digest.decode()
    return None


def _read_note(name: str) -> bytes:
    """Read a note, unless another user could have written it."""
    if (home := find_home()) is not None:
        with suppress(OSError), (home / "hashes" / name).open("rb") as file:
            status = os.fstat(file.fileno())
            if status.st_uid == os.geteuid() and not status.st_mode & 0o022:
                return file.read(2 * _DIGEST_CHARS)
    return b""


def _note(stamp: _Stamp, digest: bytes) -> bytes:
    """Follow the hash by a checksum that fails for another stamp, and for a damaged note."""
    return digest + hashlib.sha256(repr(tuple(stamp)).encode() + digest).hexdigest().encode()


def _note_name(stamp: _Stamp) -> str:
    return hashlib.sha256(b"%d %d" % (stamp.device, stamp.inode)).hexdigest()[:NOTE_DIGITS]
