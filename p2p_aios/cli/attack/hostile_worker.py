"""`aios worker` on the machine of an attacker: its updates come from an attack.

The owner of a machine can change its programs. This one replaces the trainer; all else is the
program of honest contributors. So it commits, reveals and is judged like everybody.

`python -m p2p_aios.cli.attack.hostile_worker ATTACK OPTIONS`, with the options of `aios worker`.
"""

import sys

from p2p_aios.cli.main import main
from testnet.lab.attack.hostile_trainer import attacking

if __name__ == "__main__":
    with attacking(sys.argv[1]):
        sys.exit(main(["worker", *sys.argv[2:]]))
