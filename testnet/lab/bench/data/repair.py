"""Measure how fast a network of five nodes repairs a large file after the loss of a provider.

Four storage providers keep the file, and any two of them are enough to read it. Nobody else has it.
Then one of them is killed. After three epochs without a proof, the chain takes its part away, and
draws the fifth provider, which fetches two other parts and calculates the lost one from them.

- `put_s`: from the client to its node;
- `store_s`: from there to the four providers;
- `notice_s`: from the death of the provider until the chain takes its part away;
- `repair_s`: from then on, until another provider has it;
- `repair_cpu_s`: the processor time that all nodes together need for this.

The bench ends with an error if nothing changes for some minutes.
"""

import random
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.storage.deals import least_surcharge
from p2p_aios.ledger.storage.queries import (
    DealView,
    GetDeal,
    ListProviders,
    get_deal,
    list_providers,
)
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.storage.blob_files import path_of
from p2p_aios.storage.objects.decoding import all_cids, columns_of
from p2p_aios.storage.objects.encoding import EncodedObject, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.transfer import put_object
from p2p_aios.types.storage import OrderStorage
from p2p_aios.units import AIOS, Amount, Hash
from testnet.faults import kept_down
from testnet.folder.creation import Wish, create
from testnet.folder.layout import Layout
from testnet.lab.bench import Measured
from testnet.lab.bench.usage import family_usage
from testnet.network import NetworkSpec, open_local_network

MEGABYTES: Final = 1000
NODES: Final = 5
CODE: Final = ErasureCode(2, 4)
PRICE: Final = Amount(AIOS // 100)
EPOCHS: Final = 100
PIECE_BYTES: Final = 1 << 20
POLL_S: Final = 0.25
STILL_S: Final = 180.0
"""An epoch takes less, also on a busy machine."""


class RandomFile:
    """A large file that is never on disk."""

    def __init__(self, size: int) -> None:
        self._left = size
        self._source = random.Random(size)

    def read(self, size: int, /) -> bytes:
        size = min(size, self._left, PIECE_BYTES)
        self._left -= size
        return self._source.randbytes(size)


async def measure(megabytes: int = MEGABYTES) -> Measured:
    """Returns (figures, peers). Needs five times as much space on disk as the file.

    Raises Unavailable(`testnet_slow`).
    """
    nodes = partial(create, wish=Wish(nodes=NODES, workers=0, has_ray=False))
    async with open_local_network(NetworkSpec(nodes, purpose="bench")) as network:
        layout, plan, client = network.layout, network.plan, network.client
        account, state = network.key, network.state
        steps = Steps(layout, client)
        encoder = ObjectEncoder(OwnerKeys(account), CODE)
        file = RandomFile(megabytes * 1_000_000)
        stored = await put_object(NodeStore(client), encoder, file, "large")
        steps.end("put_s")
        deal = await _order(client, account, stored)
        await steps.until("store_s", deal, lambda found: found.stored == CODE.count)
        blobs = layout.node(plan.nodes[0].name) / "data" / "blobs"
        for cid in all_cids(stored.map):
            path_of(blobs, cid).unlink(missing_ok=True)
        node, number = _find_provider(layout, deal)
        lost = (await client.read(get_deal, GetDeal(deal))).columns[number].holder
        with kept_down(layout, node):
            steps.begin()
            await steps.until("notice_s", deal, lambda it: it.columns[number].holder != lost)
            cpu_s = family_usage(state.supervisor.pid).cpu_s
            await steps.until("repair_s", deal, lambda it: it.stored == CODE.count)
            cpu_s = round(family_usage(state.supervisor.pid).cpu_s - cpu_s, 1)
    return {"file_mb": float(megabytes), **steps.seconds, "repair_cpu_s": cpu_s}, {}


async def _order(client: Client, account: KeyPair, stored: EncodedObject) -> Hash:
    """Let providers keep the file. Returns the id of the deal."""
    columns = columns_of(stored.map)
    order = OrderStorage(
        tuple(column.root for column in columns),
        columns[0].leaves,
        CODE.needed,
        stored.cid,
        EPOCHS,
        PRICE,
        least_surcharge(PRICE),
    )
    return (await client.send_and_wait(account, order)).id


def _find_provider(layout: Layout, deal: Hash) -> tuple[str, int]:
    """A node with a column of the file, but not the one that this program asks. And which one."""
    for node in (f"node-{number}" for number in range(1, NODES)):
        for column in _columns(layout, node).glob(f"{deal.hex()}-*"):
            return node, int(column.name.rpartition("-")[2])
    raise Unavailable("unknown_deal", "no node has a part of the file")


def _columns(layout: Layout, node: str) -> Path:
    return layout.node(node) / "data" / "columns"


class Steps:
    """The times of the steps."""

    def __init__(self, layout: Layout, client: Client) -> None:
        self._layout, self._client = layout, client
        self.seconds: dict[str, float] = {}
        self.begin()

    def begin(self) -> None:
        self._begun_s = trio.current_time()

    def end(self, name: str) -> None:
        """The next step begins at once."""
        self.seconds[name] = round(trio.current_time() - self._begun_s, 1)
        self.begin()

    async def until(self, name: str, deal: Hash, is_over: Callable[[DealView], bool]) -> None:
        """Wait for the end of a step.

        Raises Unavailable(`testnet_slow`) if no provider gets data or misses a proof any more.
        """
        last, since_s = None, trio.current_time()
        while not is_over(await self._client.read(get_deal, GetDeal(deal))):
            signs = await self._signs()
            if signs != last:
                last, since_s = signs, trio.current_time()
            if trio.current_time() - since_s > STILL_S:
                raise Unavailable(
                    "testnet_slow", f"{name}: no provider has done anything for {STILL_S:.0f} s"
                )
            await trio.sleep(POLL_S)
        self.end(name)

    async def _signs(self) -> tuple[int, ...]:
        """What changes while the providers work, or while one of them is silent."""
        providers = await self._client.read(list_providers, ListProviders())
        folders = (_columns(self._layout, f"node-{number}") for number in range(NODES))
        files = (file.stat() for folder in folders for file in folder.glob("*-*"))
        return (sum(file.st_blocks for file in files), *(each.misses for each in providers))
