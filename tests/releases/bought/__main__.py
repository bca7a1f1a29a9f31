"""Freezes what batch and training jobs leave: `python -m tests.releases.bought FOLDER`.

It writes `bought.tar.xz` into FOLDER, and `stored` says what is in it. Run it with the source of
the release.
"""

import sys
from pathlib import Path

from tests.releases.bought.buying import freeze_jobs

if __name__ == "__main__":
    freeze_jobs(Path(sys.argv[1]).absolute())
