"""`aios worker` on the machine of a liar: it fakes a share of the rows of each part, and signs.
In a training, it changes one label.

`python -m p2p_aios.cli.attack.lying_worker SHARE OPTIONS`, with the options of `aios worker`.
"""

import sys

from p2p_aios.cli.main import main
from testnet.lab.attack.fake_rows import faking_rows
from testnet.lab.attack.false_label import changing_a_label

if __name__ == "__main__":
    with faking_rows(float(sys.argv[1])), changing_a_label():
        sys.exit(main(["worker", *sys.argv[2:]]))
