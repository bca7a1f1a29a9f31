"""`python -m tests.releases.any_day LINE ...` runs `aios` commands, however old their chain is.

Clients trust a committee for 14 days. Frozen checkpoints get older than that, and nothing else
about them changes. This runs with the program of a release, too.
"""

import shlex
import sys
from unittest.mock import patch

from p2p_aios.cli.main import main

if __name__ == "__main__":
    with patch("p2p_aios.sdk.light.TRUSTING_MS", 2**62):
        sys.exit(next((status for line in sys.argv[1:] if (status := main(shlex.split(line)))), 0))
