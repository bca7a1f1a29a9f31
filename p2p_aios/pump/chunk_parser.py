"""`python -m p2p_aios.pump.chunk_parser`: parses the Parquet files of a dataset in a sandbox.

`pump.chunk_reader` starts it. Each question is one byte that says what is wanted, and a file.
"""

import json
from typing import TYPE_CHECKING, Any, Final

from p2p_aios.pump.arrow_threads import start_arrow
from p2p_aios.system.sandbox.inside import ProcessLimits, serve_replies

if TYPE_CHECKING:
    import pyarrow as pa

ROWS: Final = b"r"
"""The reply is a stream of Arrow, or empty if the file is damaged."""
OUTLINE: Final = b"o"
"""The reply is `parse_outline` as JSON."""
LIMITS: Final = ProcessLimits(memory_bytes=16 << 30, processor_s=30 * 86_400)
"""A dataset may have terabytes. The parent limits the time of each file."""


def parse_rows(data: bytes | memoryview, *, uses_threads: bool) -> "pa.Table | None":
    """None if it is no Parquet file."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    try:
        # `pq.read_table` adds columns such as `__filename`, and fails if the table has them.
        with pq.ParquetFile(pa.BufferReader(data)) as file:
            return file.read(use_threads=uses_threads)
    except MemoryError:
        raise
    except pa.ArrowException, OSError, ValueError:
        return None


def parse_outline(data: bytes | memoryview) -> Any:
    """The number of rows and the names of the columns, as the file states them, or None."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    try:
        found = pq.read_metadata(pa.BufferReader(data))
        return [found.num_rows, found.schema.to_arrow_schema().names]
    except pa.ArrowException, OSError, ValueError:
        return None


def _reply(question: bytes) -> bytes | memoryview:
    import pyarrow as pa

    data = memoryview(question)[1:]
    if question.startswith(OUTLINE):
        return json.dumps(parse_outline(data)).encode()
    if (rows := parse_rows(data, uses_threads=False)) is None:
        return b""
    sink, options = pa.BufferOutputStream(), pa.ipc.IpcWriteOptions(use_threads=False)
    with pa.ipc.new_stream(sink, rows.schema, options=options) as writer:
        writer.write_table(rows)
    return memoryview(sink.getvalue())


if __name__ == "__main__":
    start_arrow()
    serve_replies(_reply, LIMITS)
