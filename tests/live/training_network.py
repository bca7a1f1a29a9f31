"""A testnet for trainings: one validator, and standalone workers in processes of their own."""

import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from p2p_aios.crypto.keystore import generate_key
from p2p_aios.params import PRESETS
from p2p_aios.types.compute import JobKind
from p2p_aios.units import AIOS, Amount
from testnet.ensemble.readiness import REGISTERED
from testnet.folder.creation import Wish
from testnet.standalone import make_batch_worker
from tests.live.standing_testnet import QUICK_BLOCKS, standing_testnet

KEYS = [generate_key() for _ in range(4)]
"""Of the workers, by their numbers."""


@contextmanager
def training_network(root, bases=(), workers=2, **options):
    """Yields a `Standing`. bases: folders of pretrained models that all accept."""
    wish = Wish(
        nodes=1,
        workers=0,
        has_ray=False,
        funds=tuple((key.address, Amount(1000 * AIOS)) for key in KEYS),
        params=replace(PRESETS["fast"], block_interval_ms=QUICK_BLOCKS),
        batches=tuple(map(str, bases)),
    )
    with standing_testnet(root / ".testnet", wish, **options) as net, working(net, *range(workers)):
        yield net


@contextmanager
def working(net, *numbers, **changes):
    """Yields the processes of registered workers. changes: as for `make_batch_worker`."""
    with ExitStack() as stack:
        processes = []
        for number in numbers:
            # Without standing work, which would make it silent at a time that no test chooses.
            named = (net.layout, net.plan, number, KEYS[number])
            spec = make_batch_worker(*named, kinds=(JobKind.EVALUATE,), **changes).service.spec
            process = subprocess.Popen(spec.argv, env=spec.environment, stdout=subprocess.PIPE)
            processes.append(stack.enter_context(process))
            stack.callback(process.terminate)
            stack.callback((net.layout.worker(spec.name) / "key.pem").unlink)
        for process in processes:
            assert any(REGISTERED.encode() in line for line in process.stdout)
        yield processes
