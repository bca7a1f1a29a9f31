"""`aios worker` on the machine of a liar: it fakes a share of the rows of each part, and signs.

`python -m p2p_aios.cli.attack.lying_worker SHARE OPTIONS`, with the options of `aios worker`.
"""

import sys

from p2p_aios.cli.main import main
from testnet.lab.attack.fake_rows import faking_rows

if __name__ == "__main__":
    with faking_rows(float(sys.argv[1])):
        sys.exit(main(["worker", *sys.argv[2:]]))
