"""Compares the quotes of small jobs before and after many workers have registered."""

from dataclasses import fields, replace
from pathlib import Path
from typing import Final

import trio

from compute.sdk.batches import BatchTerms, open_batch
from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Address, Amount
from testnet.network import LocalNetwork

WORKERS: Final = 100
SMALL_JOBS: Final = {"60.csv": 60, "1000.csv": 1000}
"""The files in the testnet's folder that are quoted, and their rows."""
_AT_ONCE: Final = 16


async def compare_prices(
    network: LocalNetwork, worker: Address, task: str, model: str | Path
) -> float:
    """Find the largest ratio of a price with WORKERS workers to that with this one, with fees.

    The others only register, so no job can follow. Raises Unavailable(`testnet_failed`).
    """

    async def quote(name: str, workers: int) -> int:
        source, terms = network.layout.root / name, BatchTerms(confidential=False)
        with open_batch(task, source, model, source.with_suffix(f".{workers}.parquet")) as batch:
            quoted = await batch.quote(network.client, network.key.address, terms)
        if quoted.workers != workers:
            why = f"the quote counts {quoted.workers} workers, not {workers}"
            raise Unavailable("testnet_failed", why)
        return quoted.payment + quoted.fees

    alone = {name: await quote(name, 1) for name in SMALL_JOBS}
    await _register_copies(network, worker)
    return max([await quote(name, WORKERS) / price for name, price in alone.items()])


async def _register_copies(network: LocalNetwork, worker: Address) -> None:
    client, treasury = network.client, load_keystore(network.layout.wallet("treasury"), None)
    listed = next(view for view in await client.workers() if view.address == worker)
    offer = RegisterWorker(*(getattr(listed, field.name) for field in fields(RegisterWorker)))
    offer = replace(offer, kinds=(JobKind.BATCH,))  # They would miss standing work.
    turns = trio.Semaphore(_AT_ONCE)

    async def register() -> None:
        key = generate_key()
        async with turns:
            await client.send_and_wait(treasury, Transfer(key.address, Amount(offer.bond + AIOS)))
            contact = replace(offer.contact, key=key.public_key) if offer.contact else None
            await client.send_and_wait(key, replace(offer, contact=contact))

    async with trio.open_nursery() as nursery:
        for _ in range(WORKERS - 1):
            nursery.start_soon(register)
