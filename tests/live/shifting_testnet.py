"""`python -m testnet`, but every node is `shifting_node.py`, and a killed one is soon restarted.

python shifting_testnet.py DIR [--watch-parent]
"""

import logging
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from testnet.ensemble import service
from testnet.ensemble.ensemble import Stages
from testnet.ensemble.readiness import until_ready
from testnet.ensemble.roster import AIOS, stages_of
from testnet.ensemble.supervise import supervise
from testnet.folder.layout import Layout, Plan, layout_at

SHIFTING_NODE = Path(__file__).with_name("shifting_node.py")


def compose(layout: Layout, plan: Plan) -> Stages:
    return [
        [
            replace(spec, argv=(sys.executable, str(SHIFTING_NODE), *spec.argv[len(AIOS) :]))
            for spec in stage
        ]
        for stage in stages_of(layout, plan)
    ]


if __name__ == "__main__":
    service.BACKOFF_MOST_S = 1.0  # type: ignore[misc]
    logging.basicConfig(level=logging.INFO)
    pipe = sys.stdin.fileno() if "--watch-parent" in sys.argv else None
    trio.run(partial(supervise, layout_at(Path(sys.argv[1])), compose, until_ready, None, pipe))
