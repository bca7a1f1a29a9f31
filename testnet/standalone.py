"""Contributors of digits, and batch workers, that use a testnet only through its RPC."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.models.local_data import LocalData, save_local_data
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.system.children import child_environment
from testnet.data.digits import load_digits_split
from testnet.ensemble.guests import Guest
from testnet.ensemble.roster import FORGOTTEN, LYING_WORKER, WORKER, batch_options
from testnet.ensemble.service import ServiceProcess, ServiceSpec
from testnet.folder.digits import TEST_ROWS
from testnet.folder.layout import Layout, Plan

ROWS: Final = 128
"""Of each contributor. They are drawn from 897, so contributors have some in common."""


def make_standalone(
    layout: Layout, plan: Plan, number: int, key: KeyPair, urls: Sequence[str]
) -> Guest:
    """Write key and data of a contributor that trains for every task. It is not started yet."""
    data = layout.worker(name := f"standalone-{number}") / "data.npz"
    options = (*(f"--rpc={url}" for url in urls), f"--data={data}", "--allow-any-task")
    guest = _make_guest(layout, plan, name, key, (*WORKER, "join", *options))
    train, _ = load_digits_split(TEST_ROWS)
    rows = np.random.default_rng(number).choice(len(train.y), ROWS, replace=False)
    save_local_data(data, LocalData(train.x[rows], train.y[rows]))
    return guest


def make_batch_worker(
    layout: Layout, plan: Plan, number: int, key: KeyPair, *options: str, faked: float = 0
) -> Guest:
    """A worker without data, for the testnet's batches. It is not started yet.

    options: of `aios worker join`. faked: the share of each part's rows about which it lies.
    """
    program = (*LYING_WORKER, str(faked)) if faked else WORKER
    url = plan.nodes[number % len(plan.nodes)].url
    command = (*program, "join", f"--rpc={url}", *batch_options(plan), *options)
    return _make_guest(layout, plan, f"batch-{number}", key, command)


def _make_guest(
    layout: Layout, plan: Plan, name: str, key: KeyPair, command: Sequence[str]
) -> Guest:
    folder = layout.worker(name)
    save_keystore(folder / "key.pem", key, None)
    kept = {name: value for name, value in child_environment().items() if name not in FORGOTTEN}
    spec = ServiceSpec(
        name=name,
        argv=(*command, f"--key={folder / 'key.pem'}", f"--folder={folder}", "--json"),
        log=layout.log(name),
        folder=layout.root,
        environment=kept | {"AIOS_HOME": str(layout.home)},
        hold=layout.hold(name),
    )
    return Guest(key, ServiceProcess(spec, plan.id, lambda: None))
