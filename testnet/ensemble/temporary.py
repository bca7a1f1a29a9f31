"""The temporary folder of a testnet. It may hold copies of a user's data, so it must not stay.

The process that has made it removes it. If that process is killed, the supervisor does.
"""

import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from testnet.ensemble.processes import ProcessId, is_alive, read_process
from testnet.folder.layout import Layout, layout_at


@contextmanager
def temporary_layout(
    prefix: str, tell: Callable[[str], None], *explained: type[Exception]
) -> Iterator[Layout]:
    """A new folder that only this user can read. After an error, its logs stay.

    explained: errors whose message is enough.
    """
    layout = layout_at(Path(tempfile.mkdtemp(prefix=prefix)))
    try:
        if (me := read_process(os.getpid())) is not None:
            layout.owner_file.write_text(f"{me.id.pid} {me.id.started_ticks}")
        yield layout
    except Exception as error:
        if layout.logs.is_dir() and not isinstance(error, explained):
            logs = tempfile.mkdtemp(prefix=f"{prefix}logs-")
            layout.logs.chmod(0o700)
            layout.logs.rename(logs)
            error.add_note(place := f"the logs of all processes are in {logs}")
            tell(place)
        raise
    finally:
        shutil.rmtree(layout.root, ignore_errors=True)


def remove_if_abandoned(layout: Layout) -> None:
    """Remove the folder if it is a temporary one, and its owner has ended."""
    with suppress(OSError, ValueError):
        pid, started_ticks = map(int, layout.owner_file.read_text().split())
        if not is_alive(ProcessId(pid, started_ticks)):
            shutil.rmtree(layout.root)
