"""`python -m testnet.ensemble.examiners FOLDER`: the examiners of a testnet, all in one process.

They own the test rows of the digits, and never train.
"""

import sys
from functools import partial
from pathlib import Path

import trio

from compute.cluster.api import run_until_signalled
from compute.contributor.api import FEE_MAX, ChainSource, run_examiner
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.system.terminal import log_to_stderr
from testnet.folder.layout import EXAMINERS, Layout, chain_id_of, layout_at, read_plan


async def run_examiners(layout: Layout) -> None:
    """Run until cancelled. Each uses another node, if there are enough."""
    nodes, chain = read_plan(layout).nodes, chain_id_of(layout)
    async with trio.open_nursery() as nursery:
        for number, name in enumerate(EXAMINERS):
            folder = layout.examiner(name)
            source = ChainSource(nodes[number % len(nodes)].url, None, chain, folder)
            key = load_keystore(folder / "key.pem", None)
            nursery.start_soon(partial(run_examiner, key, source, FEE_MAX, trusts_events=True))


if __name__ == "__main__":
    log_to_stderr()
    trio.run(run_until_signalled, partial(run_examiners, layout_at(Path(sys.argv[1]))))
