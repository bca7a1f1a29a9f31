"""Freezes what began with 0.15.0: `python -m tests.releases.extended FOLDER [PART ...]`.

The parts are `studies`, `jobs` and `answers`. Each writes an archive into FOLDER, and `stored` says
what is in them. Run it with the source of the release. For `studies`, $AIOS_WHEEL must name an
environment with Flower.
"""

import sys
from importlib import import_module
from pathlib import Path

if __name__ == "__main__":
    (target := Path(sys.argv[1]).absolute()).mkdir(parents=True, exist_ok=True)
    for part in sys.argv[2:] or ("answers", "jobs", "studies"):
        import_module(f"tests.releases.extended.{part}").freeze(target)
