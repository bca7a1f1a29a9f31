"""Opens a workbook on trial, in a child process with limited memory and time.

The library allocates what a file claims to need, and ends its process if it cannot. So a file is
read in our own process only after it has passed here. This module imports little, to start quickly.
"""

import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from python_calamine import CalamineError, CalamineWorkbook

from p2p_aios.system.children import bare_environment, python_command
from p2p_aios.system.sandbox.inside import ProcessLimits, limit_process

MEMORY_BYTES_MAX: Final = 4 << 30
START_S: Final = 10
BYTES_PER_S: Final = 1 << 16
"""For so many bytes of the file, the child gets one more second of processor time."""


def try_workbook(path: Path) -> int | None:
    """The cells of the largest sheet. None if the library cannot read the file."""
    with path.open("rb") as file:
        done = subprocess.run(
            python_command("p2p_aios.tables.workbook_trial"),
            stdin=file,
            capture_output=True,
            env=bare_environment(),
        )
    return None if done.returncode else int(done.stdout)


def _count_cells() -> int:
    limit_process(ProcessLimits(MEMORY_BYTES_MAX, START_S + os.fstat(0).st_size // BYTES_PER_S))
    book = CalamineWorkbook.from_filelike(sys.stdin.buffer)
    most = 0
    for name in book.sheet_names:
        with suppress(CalamineError):  # perhaps nobody wants this sheet
            sheet = book.get_sheet_by_name(name, load_merged_cells=False)
            most = max(most, sheet.height * sheet.width)
    return most


if __name__ == "__main__":
    os.write(1, b"%d" % _count_cells())
