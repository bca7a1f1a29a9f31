"""Notices that a site's folder is a copy, and ends the studies that it could answer differently.

A backup may lack an answer that has left the site but has not reached the chain. The site would
calculate it again, and two different vectors under the same masks show their difference.

So before each answer leaves, the site makes a new empty folder, the *witness*, notes its inode and
time of birth, and removes the one before. Tools that copy can set neither, and no folder can be a
hard link. An older note thus names a witness that is gone, or one that was made again.

It cannot notice what sets the file system itself back: a snapshot or an image of the disk.
"""

import ctypes
import os
import secrets
import shutil
import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from compute.contributor.studies.journal import PLAIN_RESULT, StudyJournal, state_lost
from compute.studies.algorithm import Repeatability
from compute.studies.registry import find_algorithm, read_asked
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.system.files import sync_folder
from p2p_aios.types.studies import SubmitStudy
from p2p_aios.units import ZERO_HASH, Hash

NOTE: Final = "witness"
"""The journal's file with the `WitnessNote`."""

_AT_WORKING_FOLDER: Final = -100
_STATX_BIRTH: Final = 0x800
_STATX_BYTES: Final = 256
_STATX: Final = struct.Struct("=I76xqI")
"""The mask, and the seconds and nanoseconds of the birth (Linux, `stat.h`)."""
_LIBC: Final = ctypes.CDLL(None)


@dataclass(frozen=True, slots=True)
class WitnessNote:
    name: Annotated[str, Size(1, 64)]
    identity: Hash
    arithmetic: Hash
    """Nothing reads it, but stored notes have the field."""


class RestoreGuard:
    """For one study. Its methods raise OSError and Invalid(`study_state_lost`)."""

    def __init__(self, journal: StudyJournal, repeatability: Repeatability) -> None:
        self._journal, self._repeatability = journal, repeatability

    def check(self) -> None:
        """Call it before anything else changes the journal's folder. It changes nothing if it
        raises, so a restart finds the same cause."""
        if self._is_needed and not self._is_witnessed():
            self._replace_witness()

    def note_leaving(self) -> None:
        """An answer is in the journal, and is about to leave. All earlier backups become stale."""
        if self._is_needed:
            self._is_witnessed()
            self._replace_witness()

    @property
    def _is_needed(self) -> bool:
        """No vector follows the result."""
        has_result = self._journal.kept_file(PLAIN_RESULT).exists()
        return self._repeatability is not Repeatability.ALWAYS and not has_result

    def _is_witnessed(self) -> bool:
        """False if the study has not begun, and needs its first witness."""
        journal = self._journal
        if (note := journal.read(NOTE, WitnessNote)) is None:
            if journal.has("start"):
                raise _restored()
            return False
        if _identify(journal.place / note.name) != note.identity:
            raise _restored()
        return True

    def _replace_witness(self) -> None:
        """After a crash at any point, the note names a witness that is there."""
        place = self._journal.place
        (witness := place / f"{NOTE}-{secrets.token_hex(8)}").mkdir(0o700)
        sync_folder(place)
        if (identity := _identify(witness)) is None:
            raise _restored()
        self._journal.write(NOTE, WitnessNote(witness.name, identity, ZERO_HASH))
        for earlier in set(place.glob(f"{NOTE}-*")) - {witness}:
            shutil.rmtree(earlier)
        sync_folder(place)


def find_repeatability(spec: SubmitStudy, attachment: bytes) -> Repeatability:
    """Of a study that the site has begun."""
    if spec.rounds:  # A backup may lack a turn, or not know of a seed that was revealed.
        return Repeatability.NEVER
    algorithm = find_algorithm(spec.kind)
    if isinstance(algorithm.repeats, Repeatability):
        return algorithm.repeats
    return algorithm.repeats(read_asked(spec), attachment)


def _identify(witness: Path) -> Hash | None:
    """None if it is gone. Without a time of birth, a new owner or mode looks like a copy, too."""
    try:
        found = witness.stat()
    except FileNotFoundError:
        return None
    return sha256(f"{found.st_ino} {_read_birth_ns(witness) or found.st_ctime_ns}".encode())


def _read_birth_ns(path: Path) -> int | None:
    """None unless Linux tells it for this file system. Python has no call for it."""
    statx = getattr(_LIBC, "statx", None)
    told = ctypes.create_string_buffer(_STATX_BYTES)
    if statx is None or statx(_AT_WORKING_FOLDER, os.fsencode(path), 0, _STATX_BIRTH, told):
        return None
    mask, seconds, nanoseconds = _STATX.unpack_from(told)
    return seconds * 10**9 + nanoseconds if mask & _STATX_BIRTH else None


def _restored() -> Invalid:
    return state_lost(
        "the site's folder was restored or copied, and a second answer could differ from a lost one"
    )
