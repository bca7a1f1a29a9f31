"""The child of a `BatchProcess`. For each part it sends a failure and an output; one is empty."""

import os
import sys
from functools import partial
from multiprocessing.connection import Connection
from queue import Queue
from threading import Thread
from typing import Any

from compute.batch.calculating import answer_rows
from compute.batch.parts import decode_rows, encode_results
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError
from p2p_aios.types.gateway import failure_of


def main(socket: str) -> None:
    pipe, parts = Connection(int(socket)), Queue[Any](1)
    consent, cluster = pipe.recv()
    Thread(target=_listen, args=(pipe, parts), daemon=True).start()
    pool = None
    if cluster is not None:
        from compute.contributor.batches.actors import RowActors

        pool = RowActors(cluster, consent.threads)
    while True:
        arguments, (part, *blobs) = parts.get()
        work = partial(answer_rows, arguments.model, blobs, allowed=consent.bases)
        try:
            rows = decode_rows(part, arguments.rows)
            failure, output = b"", encode_results(pool.share(work, rows) if pool else work(rows))
        except AiosError as error:
            failure, output = schema.encode(failure_of(0, error)), b""
        pipe.send_bytes(failure)
        pipe.send_bytes(output)


def _listen(pipe: Connection, parts: Queue[Any]) -> None:
    """If the worker is killed, this process ends too, also in the middle of a part."""
    try:
        while True:
            parts.put(pipe.recv())
    finally:
        os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
