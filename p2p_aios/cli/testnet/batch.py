"""`python -m p2p_aios.cli.testnet.batch < COMMANDS`: runs several `aios` commands in a row.

COMMANDS is a list of lists of words, as JSON. All run in one process, so that their libraries are
loaded only once. It ends at the first command that fails, with its status.
"""

import json
import sys

from p2p_aios.cli.main import main


def run_all() -> int:
    return next((status for words in json.load(sys.stdin) if (status := main(words))), 0)


if __name__ == "__main__":
    sys.exit(run_all())
