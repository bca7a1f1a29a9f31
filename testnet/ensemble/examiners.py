"""`python -m testnet.ensemble.examiners FOLDER`: the examiners of a testnet, all in one process.

They own the test rows of the digits, and never train.
"""

import sys
from functools import partial
from pathlib import Path
from typing import Final

import trio

from compute.cluster.raylet import run_until_signalled
from compute.contributor.examining import run_examiner
from compute.contributor.orders import ChainSource
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.node.identity import load_genesis
from p2p_aios.system.terminal import log_to_stderr
from p2p_aios.types.genesis import chain_id
from p2p_aios.units import AIOS, Amount
from testnet.folder.layout import EXAMINERS, Layout, layout_at, read_plan

FEE_MAX: Final = Amount(AIOS // 10)


async def run_examiners(layout: Layout) -> None:
    """Run until cancelled. Each uses another node, if there are enough."""
    nodes, chain = read_plan(layout).nodes, chain_id(load_genesis(layout.genesis_file))
    async with trio.open_nursery() as nursery:
        for number, name in enumerate(EXAMINERS):
            folder = layout.examiner(name)
            source = ChainSource(nodes[number % len(nodes)].url, None, chain, folder)
            key = load_keystore(folder / "key.pem", None)
            nursery.start_soon(run_examiner, key, source, FEE_MAX)


if __name__ == "__main__":
    log_to_stderr()
    trio.run(run_until_signalled, partial(run_examiners, layout_at(Path(sys.argv[1]))))
