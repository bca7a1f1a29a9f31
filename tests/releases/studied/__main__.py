"""Freezes what studies and batches leave: `python -m tests.releases.studied FOLDER`.

It writes `studied.tar.xz` and `private.tar.xz` into FOLDER. `results` and `network` say what is in
them. Run it with the source of the release. $AIOS_WHEEL must name an environment with Flower.
"""

import sys
from pathlib import Path

from tests.compute.flower.apps import PYTHON
from tests.releases.studied.founding import freeze_network
from tests.releases.studied.studies import freeze_results

if __name__ == "__main__":
    assert PYTHON.exists(), "set AIOS_WHEEL to what `.ci/install wheel` has made"
    (target := Path(sys.argv[1]).absolute()).mkdir(parents=True, exist_ok=True)
    freeze_results(target)
    freeze_network(target)
