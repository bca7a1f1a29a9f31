"""Freezes confidential jobs and brought models: `python -m tests.releases.brought FOLDER`.

It writes `brought.tar.xz` into FOLDER, and `orders` says what is in it. Run it with the source of
the release.
"""

import sys
from pathlib import Path

from tests.releases.brought.buying import freeze_jobs

if __name__ == "__main__":
    freeze_jobs(Path(sys.argv[1]).absolute())
