"""Finds what a validator has to report about dormant bitcoin, in a process of its own.

    python -m p2p_aios.bitcoin.reporter ORDER

ORDER is a `ReportOrder` in JSON. The answer is a line of JSON: a `BitcoinReport`, or an error. What
was found is kept in the folder of the order. So after an interruption the work goes on.
"""

import json
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from p2p_aios.bitcoin.chain import find_chain, find_tip
from p2p_aios.bitcoin.core import write_snapshot
from p2p_aios.bitcoin.order import BitcoinReport, ReportOrder
from p2p_aios.bitcoin.pool import local_pool
from p2p_aios.bitcoin.scan import BitcoinScan, list_all_blocks, scan_dormant
from p2p_aios.errors import AiosError, Trait, Unavailable
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.system.terminal import warn

NICENESS: Final = 10
"""The node itself goes first."""


def find_report(order: ReportOrder) -> BitcoinReport:
    """Find the target block, and measure the bitcoin that is dormant after it.

    Raises as `scan_dormant`, and Unavailable: `bitcoin_block_early`, `snapshot_missing`.
    """
    folder = Path(order.folder)
    folder.mkdir(parents=True, exist_ok=True)
    height = _remember(folder / f"target-{order.date_s}.json", lambda: _find_target(order))
    found = _remember(folder / f"report-{order.date_s}.json", lambda: _scan(order, height))
    return BitcoinReport(**found)


def _remember(path: Path, find: Callable[[], Any]) -> Any:
    if path.exists():
        return json.loads(path.read_bytes())
    found = find()
    replace_file(path, json.dumps(found).encode())
    return found


def _find_target(order: ReportOrder) -> int:
    with TemporaryDirectory(dir=order.folder) as tables:
        source = order.blocks or order.core
        blocks = list_all_blocks(source, Path(tables), local_pool(order.processes), lambda _: None)
    chain = find_chain(blocks, find_tip(blocks))
    height = chain.first_after(order.date_s)
    if height is None or height + order.depth_blocks > chain.height:
        raise Unavailable(
            "bitcoin_block_early",
            f"the bitcoin block of this date does not have {order.depth_blocks} later blocks yet",
            Trait.AGAIN,
        )
    return height


def _scan(order: ReportOrder, height: int) -> dict[str, Any]:
    path = Path(order.snapshots).resolve() / f"utxo-{height}.dat"
    if not path.exists():
        if not (order.core and order.cookie):
            raise Unavailable(
                "snapshot_missing",
                f"{path} is missing; write it with `bitcoin-cli -rpcclienttimeout=0 -named "
                f"dumptxoutset {path} rollback={height}`",
                Trait.AGAIN,
            )
        write_snapshot(order.core, Path(order.cookie), path, height)
    scan = BitcoinScan(
        path,
        order.blocks or order.core,
        Path(order.folder),
        height=height,
        cookie=order.cookie,
        processes=order.processes,
    )
    found = scan_dormant(scan, _silently, warn)
    return asdict(BitcoinReport(found.height, found.block_hash, found.dormant_sat))


@contextmanager
def _silently(_title: str) -> Iterator[Callable[[float], None]]:
    yield lambda _share: None


def main(order: str) -> None:
    os.nice(NICENESS)
    try:
        answer: Any = {"report": asdict(find_report(ReportOrder(**json.loads(order))))}
    except (AiosError, OSError) as error:
        answer = {"refusal": tell_refusal(error)}
    print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
