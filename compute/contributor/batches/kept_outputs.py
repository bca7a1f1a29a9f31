"""The encrypted outputs of a worker's open confidential parts, in its folder.

No validator has a copy. If the buyer demands one that the worker's node has lost, the worker must
show it again, or pay a fine.
"""

import re
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from p2p_aios.codec.cid import cid_of, matches
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.types.compute import JobId
from p2p_aios.units import Cid, Hash

FOLDER: Final = "outputs"
AGE_S_MAX: Final = 7 * 24 * 3600
_NAME: Final = re.compile(r"([0-9a-f]{64})-((?:[0-9a-f]{2})+)")


class KeptOutputs:
    """Each file is named by its job and its CID."""

    def __init__(self, worker_folder: Path) -> None:
        self._folder = worker_folder / FOLDER

    def put(self, job: JobId, output: bytes) -> None:
        """Store an output durably. Raises Unavailable(`file_unwritable`)."""
        with attempting("file_unwritable", f"write into {self._folder}"):
            self._folder.mkdir(mode=0o700, exist_ok=True)
            replace_file(self._folder / f"{job.hex()}-{cid_of(output).hex()}", output)

    def cids(self) -> dict[JobId, Cid]:
        names = filter(None, (_NAME.fullmatch(path.name) for path in self._folder.glob("*")))
        return {JobId(Hash(bytes.fromhex(it[1]))): Cid(bytes.fromhex(it[2])) for it in names}

    def load(self, job: JobId) -> bytes | None:
        """Read an output. A damaged one is removed, since signing it would cost the bond."""
        if (cid := self.cids().get(job)) is not None:
            with suppress(OSError):
                output = (self._folder / f"{job.hex()}-{cid.hex()}").read_bytes()
                if matches(cid, output):
                    return output
                self.remove(job)
        return None

    def remove(self, job: JobId) -> None:
        # The id is no part of the pattern, because Python keeps 32,768 compiled patterns.
        for path in self._folder.glob("*"):
            if job.hex() in path.name:
                path.unlink(missing_ok=True)

    def remove_old(self) -> None:
        """Remove what no proof closes: drafts from a crash, and jobs that the chain forgot."""
        for path in self._folder.glob("*"):
            with suppress(OSError):
                if path.stat().st_mtime < time.time() - AGE_S_MAX:
                    path.unlink()
