"""Reads a consistent copy of an LMDB environment, also while another process writes to it."""

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO

import lmdb

from p2p_aios.store.lmdb import MAP_BYTES_MAX, READERS_MAX, refuse_truncated
from p2p_aios.store.transaction import fault


@contextmanager
def open_copy(folder: Path) -> Iterator[BinaryIO]:
    """The data file as it is now, without unused pages and in whatever format it has.

    The owner cannot use pages again until the copy is read to its end. Raises
    Unavailable(`store_failed`), Corrupt(`store_damaged`), OSError.
    """
    try:
        with (
            lmdb.open(
                os.fspath(folder),
                map_size=MAP_BYTES_MAX,
                max_readers=READERS_MAX,
                readonly=True,
                create=False,
            ) as env,
            ThreadPoolExecutor(1) as thread,
        ):
            refuse_truncated(folder, env)
            reader, writer = os.pipe()
            copying = thread.submit(_copy, env, writer)
            # If the caller gives up, the closed pipe ends the thread.
            with open(reader, "rb") as copy:
                yield copy
            copying.result()
    except lmdb.Error as error:
        raise fault(error, folder) from error


def _copy(env: Any, writer: int) -> None:
    try:
        env.copyfd(writer, compact=True)
    finally:
        os.close(writer)
