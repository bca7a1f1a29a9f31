"""`aios`, except that a worker gives one row of each part the result of another."""

import sys

from p2p_aios.cli.main import main
from p2p_aios.types.batches import PART_ROWS_MAX
from testnet.lab.attack.fake_rows import faking_rows

if __name__ == "__main__":
    with faking_rows(1 / PART_ROWS_MAX):
        sys.exit(main(sys.argv[1:]))
