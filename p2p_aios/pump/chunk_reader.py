"""Reads the chunks of a dataset, which anybody may have made, without parsing Parquet here.

A sandbox parses them (`pump.chunk_parser`), and returns the columns in the layout that Arrow has in
memory. This process has keys and passwords, so it first checks every length and offset.
"""

import json
import logging
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Corrupt
from p2p_aios.pump import chunk_parser
from p2p_aios.pump.chunk_store import ChunkStore
from p2p_aios.system.sandbox.callfilter import is_available
from p2p_aios.units import Cid

if TYPE_CHECKING:
    import pyarrow as pa

    from p2p_aios.system.sandbox.dialogue import SandboxDialogue

ROWS_BYTES_MAX: Final = 4 << 30
"""Of one chunk, when it is unpacked."""
OUTLINE_BYTES_MAX: Final = 32 << 20

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ChunkReader:
    """Its methods raise Unavailable(`sandbox_ended`). Call them one at a time."""

    chunk_store: ChunkStore
    sandbox: "SandboxDialogue | None"
    """None: this process parses."""

    def read(self, cid: Cid) -> "pa.Table":
        """Raises Invalid(`chunk_missing`), Corrupt(`chunk_damaged`)."""
        data = self.chunk_store.fetch(cid).read_bytes()
        if self.sandbox is None:
            rows = chunk_parser.parse_rows(data, uses_threads=True)
        else:
            rows = _check_rows(self.sandbox.ask(chunk_parser.ROWS + data, ROWS_BYTES_MAX))
        if rows is None:
            raise damaged_chunk(cid)
        return rows

    def outline(self, data: bytes) -> Any:
        """As `parse_outline`. Only compare it: a sandbox may reply with any JSON."""
        if self.sandbox is None:
            return chunk_parser.parse_outline(data)
        try:
            return json.loads(self.sandbox.ask(chunk_parser.OUTLINE + data, OUTLINE_BYTES_MAX))
        except ValueError, RecursionError:
            return None


@contextmanager
def open_chunk_reader(chunk_store: ChunkStore, *, is_own: bool = False) -> Iterator[ChunkReader]:
    """is_own: whether the caller has made the chunks.

    No folder tells who has made it. So a machine without a sandbox reads it, with a warning.
    """
    if not is_own and is_available():
        # It loads Trio, which a pump into a folder does not need.
        from p2p_aios.system.sandbox.dialogue import SandboxDialogue

        with closing(SandboxDialogue(chunk_parser.__name__)) as sandbox:
            yield ChunkReader(chunk_store, sandbox)
        return
    if not is_own:
        log.warning(
            "this machine has no sandbox, so the dataset is parsed with your rights. For one "
            "that you do not trust, use Linux with seccomp"
        )
    yield ChunkReader(chunk_store, None)


def damaged_chunk(cid: Cid) -> Corrupt:
    why = f"the chunk {format_cid(cid)} does not hold the rows that the manifest says"
    return Corrupt("chunk_damaged", f"{why}: copy the dataset again")


def _check_rows(reply: bytes) -> "pa.Table | None":
    import pyarrow as pa

    try:
        rows = pa.ipc.open_stream(reply).read_all()
        rows.validate(full=True)
    except pa.ArrowException, OSError, ValueError:
        return None
    return rows
