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
from typing import Any, Final

from p2p_aios.bitcoin.chain import find_network
from p2p_aios.bitcoin.core import is_dumping, write_snapshot
from p2p_aios.bitcoin.order import BitcoinReport, ReportOrder
from p2p_aios.bitcoin.scan import BitcoinScan, read_chain, scan_dormant
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.system.terminal import warn

NICENESS: Final = 10
"""The node itself goes first."""


def find_report(order: ReportOrder) -> BitcoinReport:
    """Find the target block, and measure the bitcoin that is dormant after it.

    Raises as `scan_dormant`, Invalid(`bitcoin_network_wrong`), and Unavailable:
    `bitcoin_block_early`, `snapshot_missing`, `snapshot_pending`.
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
    chain = read_chain(order.blocks or order.core, order.processes, lambda _: None, order.folder)
    _check_network(order, find_network(chain.blocks))
    height = chain.first_after(order.date_s)
    if height is None or height + order.depth_blocks > chain.height:
        raise Unavailable(
            "bitcoin_block_early",
            f"the bitcoin block of this date does not have {order.depth_blocks} later blocks yet",
            Trait.AGAIN,
        )
    return height


def _check_network(order: ReportOrder, network: str | None) -> None:
    told = f"the bitcoin data is of the network {network or 'of an unknown first block'}"
    if order.network and network != order.network:
        raise Invalid("bitcoin_network_wrong", f"{told}, but node.toml names {order.network}")
    if not order.network and network != "main":
        warn(f"warning: {told}, not main; if that is meant, set `network` in [bitcoin]")


def _scan(order: ReportOrder, height: int) -> dict[str, Any]:
    path = Path(order.snapshots).resolve() / f"utxo-{height}.dat"
    if not path.exists():
        _make_snapshot(order, path, height)
    scan = BitcoinScan(
        path,
        order.blocks or order.core,
        Path(order.folder),
        height=height,
        cookie=order.cookie,
        processes=order.processes,
    )
    found = scan_dormant(scan, _silently, warn)
    if order.network:  # The target may have been found before this was set.
        _check_network(order, found.network)
    return asdict(BitcoinReport(found.height, found.block_hash, found.dormant_sat))


def _make_snapshot(order: ReportOrder, path: Path, height: int) -> None:
    can_ask = bool(order.core and order.cookie)
    # Bitcoin Core opens this file before it rolls back, and leaves it behind if it is stopped.
    draft = min(path.parent.glob("*.incomplete"), default=None)
    if draft and (not can_ask or is_dumping(order.core, Path(order.cookie))):
        raise Unavailable(
            "snapshot_pending",
            f"Bitcoin Core is writing {draft}; if it has stopped doing so, delete this file",
            Trait.AGAIN,
        )
    advice = (
        f"write it with `bitcoin-cli -rpcclienttimeout=0 -named dumptxoutset {path} "
        f"rollback={height}`"
    )
    if can_ask:
        write_snapshot(order.core, Path(order.cookie), path, height)
        advice = "Bitcoin Core has written it, so it sees another folder under this path"
    if not path.exists():
        raise Unavailable("snapshot_missing", f"{path} is missing; {advice}", Trait.AGAIN)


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
