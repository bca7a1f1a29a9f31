"""Contributors of digits, and batch workers, that use a testnet only through its RPC."""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from compute.contributor.api import BatchConsent, Consent, SiteConfig, SiteData
from compute.models.local_data import LocalData, save_local_data
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.system.children import child_environment
from testnet.data.digits import load_digits_split
from testnet.ensemble.guests import Guest
from testnet.ensemble.roster import FORGOTTEN, LYING_WORKER, WORKER
from testnet.ensemble.service import ServiceProcess, ServiceSpec
from testnet.folder.digits import TEST_ROWS
from testnet.folder.layout import SITE_FILE, Layout, Plan
from testnet.folder.sites import write_site

ROWS: Final = 128
"""Of each contributor. They are drawn from 897, so contributors have some in common."""


def make_standalone(
    layout: Layout, plan: Plan, number: int, key: KeyPair, urls: Sequence[str]
) -> Guest:
    """Write key and data of a contributor that trains for every task. It is not started yet."""
    folder = layout.worker(f"standalone-{number}")
    data, consent = folder / "data.npz", Consent(is_any_task=True, is_private_only=False)
    config = SiteConfig(folder, tuple(urls), data=SiteData.of(data), consent=consent)
    guest = _make_guest(layout, plan, key, config, WORKER)
    train, _ = load_digits_split(TEST_ROWS)
    rows = np.random.default_rng(number).choice(len(train.y), ROWS, replace=False)
    save_local_data(data, LocalData(train.x[rows], train.y[rows]))
    return guest


def make_batch_worker(
    layout: Layout, plan: Plan, number: int, key: KeyPair, faked: float = 0, **changes: Any
) -> Guest:
    """A worker without data, for the testnet's batches. It is not started yet.

    faked: the share of each part's rows about which it lies. Above 0, it also changes one label of
    each training. changes: of its `SiteConfig`.
    """
    program = (*LYING_WORKER, str(faked)) if faked else WORKER
    url = plan.nodes[number % len(plan.nodes)].url
    batches = BatchConsent(plan.allowed_batches)
    config = SiteConfig(layout.worker(f"batch-{number}"), (url,), batches=batches, **changes)
    return _make_guest(layout, plan, key, config, program)


def _make_guest(
    layout: Layout, plan: Plan, key: KeyPair, config: SiteConfig, program: Sequence[str]
) -> Guest:
    """Its environment is a user's: without the testnet's limit on threads, or its lean Ray."""
    folder, name = config.folder, config.folder.name
    save_keystore(folder / "key.pem", key, None)
    write_site(layout, config)
    files = f"--config={folder / SITE_FILE}", f"--key={folder / 'key.pem'}"
    kept = {name: value for name, value in child_environment().items() if name not in FORGOTTEN}
    spec = ServiceSpec(
        name=name,
        argv=(*program, "join", *files, "--json"),
        log=layout.log(name),
        folder=layout.root,
        environment=kept | {"AIOS_HOME": str(layout.home)},
        hold=layout.hold(name),
    )
    return Guest(key, ServiceProcess(spec, plan.id, lambda: None))
