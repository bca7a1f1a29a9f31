"""Writes the history and the last state of the old chain as JSON Lines, one file for each table."""

import json
from collections.abc import Iterable
from pathlib import Path

from testnet.migration.old_chain import OldChain, OldState, ShowShare
from testnet.migration.records import OldRecord


def archive_blocks(folder: Path, chain: OldChain, height: int, show: ShowShare) -> int:
    """Write all blocks, also those after `height`. Returns the number of transactions in these."""
    later = 0
    with (folder / "blocks.jsonl").open("x") as file:
        for number, block in enumerate(chain.blocks(), start=1):
            file.write(_line(block))
            later += len(block["transactions"]) if number > height else 0
            show(number / chain.height)
    return later


def archive_state(folder: Path, state: OldState, refunds: Iterable[OldRecord]) -> None:
    tables = {"genesis": [state.genesis], "refunds": list(refunds), **state.tables}
    for name, records in tables.items():
        with (folder / f"{name}.jsonl").open("x") as file:
            file.writelines(map(_line, records))


def _line(record: OldRecord) -> str:
    return json.dumps(record, separators=(",", ":")) + "\n"
