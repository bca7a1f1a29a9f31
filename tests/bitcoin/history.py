"""The regtest chain as Bitcoin Core tells it, block by block, and what follows from it.

`dormant_after` follows the definition word by word, without any code of the scanner.
"""

import gzip
import json
from pathlib import Path
from typing import Any, Final

from testnet.bitcoin.coins import HeldCoin, pack_snapshot

WINDOW_S: Final = 5 * 31_557_600
SCRIPT_BYTES_MAX: Final = 10_000
REGTEST: Final = bytes.fromhex("fabfb5da")
"""Magic number of the network."""


def told_blocks(regtest: Path) -> list[Any]:
    """The answers of `getblock` with verbosity 3, by height."""
    with gzip.open(regtest / "getblock_v3.jsonl.gz") as lines:
        return [json.loads(line) for line in lines]


def coins_after(blocks: list[Any], height: int) -> list[HeldCoin]:
    """All coins that are unspent after a block."""
    coins: dict[tuple[str, int], HeldCoin] = {}
    for block in blocks[1 : height + 1]:  # nobody can spend the coin of the first block
        for place, transaction in enumerate(block["tx"]):
            for each in transaction["vin"]:
                if "txid" in each:
                    del coins[each["txid"], each["vout"]]
            for each in transaction["vout"]:
                script = bytes.fromhex(each["scriptPubKey"]["hex"])
                if script[:1] == b"\x6a" or len(script) > SCRIPT_BYTES_MAX:
                    continue
                id, satoshis = transaction["txid"], round(each["value"] * 10**8)
                coins[id, each["n"]] = HeldCoin(
                    bytes.fromhex(id)[::-1],
                    each["n"],
                    block["height"],
                    place == 0,
                    satoshis,
                    script,
                )
    return sorted(coins.values(), key=lambda coin: (coin.id, coin.index))


def dormant_after(blocks: list[Any], height: int) -> int:
    """Satoshis older than five years whose script has spent nothing in these years."""
    start = blocks[height]["mediantime"] - WINDOW_S
    recent = [block for block in blocks[: height + 1] if block["time"] >= start]
    spent = {
        bytes.fromhex(each["prevout"]["scriptPubKey"]["hex"])
        for block in recent
        for transaction in block["tx"]
        for each in transaction["vin"]
        if "prevout" in each
    }
    return sum(
        coin.satoshis
        for coin in coins_after(blocks, height)
        if blocks[coin.height]["time"] < start and coin.script not in spent
    )


def snapshot_after(blocks: list[Any], height: int) -> bytes:
    """What `dumptxoutset` writes with `rollback`."""
    block = bytes.fromhex(blocks[height]["hash"])[::-1]
    return pack_snapshot(coins_after(blocks, height), block, REGTEST)
