"""The log files of the child processes: read their end, and follow them."""

import os
from collections.abc import AsyncGenerator, Callable, Sequence
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import Invalid
from testnet.folder.layout import Layout, read_any_plan

TAIL_BYTES_MAX: Final = 1 << 20
FOLLOW_POLL_S: Final = 0.2


def find_log(layout: Layout, name: str) -> Path:
    """The log of a process. Raises Invalid(`unknown_process`), and as `read_any_plan`."""
    known = (*read_any_plan(layout).service_names(), "supervisor")
    if name not in known:
        raise Invalid("unknown_process", f"{name!r} is none of {', '.join(known)}")
    return layout.log(name)


def tail(log: Path, lines: int) -> Sequence[str]:
    """The last lines, at most TAIL_BYTES_MAX bytes; none if there is no log yet."""
    try:
        with open(log, "rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - TAIL_BYTES_MAX))
            return file.read().decode(errors="replace").splitlines()[-lines:] if lines else ()
    except FileNotFoundError:
        return ()


async def follow(log: Path, position: int) -> AsyncGenerator[str]:
    """Yield the text after byte `position`, and all later text, also after the log was renamed."""
    moved_ns = _moved_ns(log)
    while True:
        if _moved_ns(log) != moved_ns:
            position, moved_ns = 0, _moved_ns(log)
        if size_of(log) > position:
            with open(log, "rb") as file:
                file.seek(position)
                data = file.read(TAIL_BYTES_MAX)
            position += len(data)
            yield data.decode(errors="replace")
        else:
            await trio.sleep(FOLLOW_POLL_S)


async def follow_lines(log: Path, position: int, show: Callable[[str], None]) -> None:
    """Show each line that `follow` completes, until cancelled."""
    begun = ""
    async for text in follow(log, position):
        *lines, begun = (begun + text).split("\n")
        for line in lines:
            show(line)


def size_of(log: Path) -> int:
    """Size in bytes; 0 if there is no log yet."""
    return log.stat().st_size if log.exists() else 0


def _moved_ns(log: Path) -> int | None:
    """When the log was last renamed. The size does not show it: a new log may be as long again."""
    aside = log.with_name(f"{log.name}.1")
    return aside.stat().st_mtime_ns if aside.exists() else None
