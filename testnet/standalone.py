"""Contributors of digits that use a testnet only through the RPC of its nodes."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.models.local_data import LocalData, save_local_data
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.system.children import child_environment
from testnet.data.digits import load_digits_split
from testnet.ensemble.guests import Guest
from testnet.ensemble.roster import FORGOTTEN, WORKER
from testnet.ensemble.service import ServiceProcess, ServiceSpec
from testnet.folder.digits import TEST_ROWS
from testnet.folder.layout import Layout, Plan

ROWS: Final = 128
"""Of each contributor. They are drawn from 897, so contributors have some in common."""


def make_standalone(
    layout: Layout, plan: Plan, number: int, key: KeyPair, urls: Sequence[str]
) -> Guest:
    """Write key and data of a contributor that trains for every task. It is not started yet."""
    name = f"standalone-{number}"
    folder = layout.worker(name)
    save_keystore(folder / "key.pem", key, None)
    train, _ = load_digits_split(TEST_ROWS)
    rows = np.random.default_rng(number).choice(len(train.y), ROWS, replace=False)
    save_local_data(folder / "data.npz", LocalData(train.x[rows], train.y[rows]))
    files = (f"--key={folder / 'key.pem'}", f"--data={folder / 'data.npz'}", f"--folder={folder}")
    nodes = (f"--rpc={url}" for url in urls)
    kept = {name: value for name, value in child_environment().items() if name not in FORGOTTEN}
    spec = ServiceSpec(
        name=name,
        argv=(*WORKER, "join", *files, *nodes, "--allow-any-task", "--json"),
        log=layout.log(name),
        folder=layout.root,
        environment=kept | {"AIOS_HOME": str(layout.home)},
    )
    return Guest(key, ServiceProcess(spec, plan.id, lambda: None))
