"""A whole AIOS network on one machine.

Read in this order:

- `folder`: the files of a testnet, and how they are created.
- `ensemble`: the supervisor, which starts, restarts and stops its processes.
- `network`: opens a testnet for a block of code, under a supervisor or in `one_process`.
- `starting` and `api`: the work of `aios testnet up`, and of the commands that ask its nodes.
- `health` and `faults`: whether it works, and how to break it on purpose.
- `demo`: a testnet trains a model of digits.
- `trials`: studies and trainings of the user's files. `train` offers the latter to scripts.
- `validators`: transactions with their keys.
- `upgrade` and `migration`: a testnet moves to newer rules.
- `lab`: benchmarks, attacks and simulations.

`data`, `bitcoin` and `traffic` make its training data, bitcoin snapshots and transfers.
"""

from p2p_aios.system.clashes import refuse_clash
from p2p_aios.system.support import require_linux

require_linux("a testnet, an experiment or a migration")
refuse_clash()
