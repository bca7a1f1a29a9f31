"""`python -m testnet DIR [--watch-parent]`: the supervisor of a folder's testnet.

`aios testnet up --detach`, the demo and the benchmarks start this program in the background.
"""

import argparse
import logging
import sys
from functools import partial
from pathlib import Path

import trio

from p2p_aios.errors import AiosError
from p2p_aios.system.memory import release_regularly
from p2p_aios.system.process import collect_rarely
from p2p_aios.system.terminal import PlainFormatter, start_log
from testnet.ensemble.readiness import until_ready
from testnet.ensemble.roster import stages_of
from testnet.ensemble.supervise import LOG, supervise
from testnet.ensemble.temporary import remove_if_abandoned
from testnet.folder.layout import layout_at


def main() -> int:
    collect_rarely()
    release_regularly()
    parser = argparse.ArgumentParser(prog="python -m testnet")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--watch-parent", action="store_true", help="go down when stdin closes")
    arguments = parser.parse_args()
    start_log(PlainFormatter("%(asctime)s %(message)s"))
    # Otherwise each request to a node's RPC would be a line of the log.
    logging.getLogger("httpx2").setLevel(logging.WARNING)
    layout = layout_at(arguments.folder)
    run = partial(
        supervise,
        layout,
        stages_of,
        until_ready,
        parent_pipe=sys.stdin.fileno() if arguments.watch_parent else None,
    )
    try:
        trio.run(run)
    except AiosError as error:
        LOG.error("%s", error)
        return 1
    finally:
        remove_if_abandoned(layout)
    return 0


if __name__ == "__main__":
    sys.exit(main())
