"""Nodes with real sockets, disks and RPC, which all read one chain that grows on demand."""

from contextlib import asynccontextmanager, closing
from dataclasses import replace
from random import Random
from types import SimpleNamespace

import trio
import trio.testing

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.lookup import read_job
from p2p_aios.ledger.state import State
from p2p_aios.mempool.mempool import Mempool
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.node import open_network
from p2p_aios.node.assembly import _serve_peers
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.node.peers.introductions import Introductions
from p2p_aios.node.serving.child_link import ChildLink
from p2p_aios.node.serving.node_link import NodeLink
from p2p_aios.node.serving.running import LocalNode
from p2p_aios.node.voting.committee_map import CommitteeMap
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import open_solo
from p2p_aios.storage.blob_files import scan_blobs, transit_of
from p2p_aios.storage.blobs import QUOTA_BYTES, BlobStore
from p2p_aios.types.confidential import Envelope, WorkerContact
from p2p_aios.types.engines import EnginePart, EngineSpec
from p2p_aios.units import ZERO_HASH
from testnet.one_process.running import ServiceTask
from tests.ledger.compute.test_batch_parts import part_order
from tests.ledger.compute.test_engines import TOY, TOY_OFFER
from tests.ledger.compute.test_jobs import receipt_for
from tests.node.founders import PARAMS, Founders, key
from tests.rpc.test_rpc_sign_in import TOKEN, public

BUYER, WORKER, STRANGER = map(key, ("buyer", "worker", "stranger"))
VALIDATOR = Founders(1).validators[0]
FOUNDERS = Founders(
    1,
    replace(PARAMS, epoch_blocks=200),
    rich=(BUYER, WORKER, STRANGER, VALIDATOR),
    chapters=FIRST_EDITIONS,
)
SEATED = "peer 0"
"""The name of the validator's node."""
UNIT = 1 << 16


def blob(name, size=UNIT):
    return Random(name).randbytes(size)


ROWS, MODEL, OUTPUT = blob("rows", 20 * UNIT), blob("model"), blob("output")


class SceneNode:
    """Its RPC reaches it over the link of the RPC process, and limits this machine, too."""

    def __init__(self, scene, name, quota, limits, options):
        self._solo, self._root = scene.solo, scene.folder / name
        self._quota, self._limits = quota, limits
        self._config = NetworkConfig(key(name).secret, FOUNDERS.chain_id, **options)
        self.task = ServiceTask(scene.nursery, self._serve)

    async def _serve(self, task_status):
        solo, chain = self._solo, self._solo.chain
        with closing(BlobStore(self._root, self._quota)) as store:
            async with open_network(self._config) as network, trio.open_nursery() as nursery:
                introductions = Introductions(network, CommitteeMap(chain, network))
                transit = _serve_peers(network, chain, solo.finality, store, introductions, None)
                parts = SimpleNamespace(blobs=BlobService(chain, store, network), transit=transit)
                near, far = trio.testing.memory_stream_pair()
                link = NodeLink(far, self._root)
                link.status = solo.status
                nursery.start_soon(ChildLink(near, LocalNode(parts, None), Mempool()).run)
                nursery.start_soon(link.run, id)
                nursery.start_soon(transit.run)
                backend = StoredBackend(chain.snapshot, link)
                self.url = await nursery.start(
                    serve_rpc, backend, solo.feed, public(**self._limits)
                )
                self.network, self.transit, self.address = network, transit, await transit.node()
                self.store = store
                ports = tuple(it.partition("/p2p/")[0] for it in network.addresses)
                self._config = replace(self._config, listen=ports)
                async with (
                    Client(self.url, signer=BUYER) as buyer,
                    Client(self.url, signer=WORKER) as worker,
                    Client(self.url, signer=STRANGER) as stranger,
                    Client(self.url, TOKEN) as operator,
                ):
                    self.buyer, self.worker = buyer.transit, worker.transit
                    self.stranger, self.operator = stranger.transit, operator.transit
                    task_status.started()
                    await trio.sleep_forever()

    async def holds(self, *blobs):
        """Whether exactly these are on its disk."""
        await self.transit.held.sweep()
        others = [*scan_blobs(self._root / "blobs"), *(self._root / "uploads").iterdir()]
        held = dict(scan_blobs(transit_of(self._root) / "blobs"))
        return not others and held.keys() == set(map(cid_of, blobs))


class Scene:
    def __init__(self, solo, folder, nursery):
        self.solo, self.folder, self.nursery = solo, folder, nursery
        self.act = lambda signer, action: solo.act((signer, action))

    async def start(self, name, *peers, quota=QUOTA_BYTES, limits=None, **options):
        options["peers"] = tuple(peer.address for peer in peers)
        node = SceneNode(self, name, quota, limits or {}, options)
        await node.task.start()
        for peer in peers:
            await node.network.host.wait_connected(peer.network.peer)
        return node

    async def register(self, address):
        await self.act(WORKER, offer(address))

    async def order(self, address, *blobs, buyer=BUYER):
        return (await self.act(buyer, order(address, *blobs)))[0]

    async def deliver(self, id, output=OUTPUT):
        with self.solo.chain.state() as state:
            action = receipt_for(read_job(state, id))
        receipt = replace(action.receipt, output=cid_of(output))
        await self.act(WORKER, replace(action, receipt=receipt))

    async def report(self, id, finding):
        with self.solo.chain.state() as state:
            audit = State(state).require(AUDITS, id)
        await self.act(VALIDATOR, audit.report(finding))

    async def begin(self, buyers, workers):
        """Order a part at one node, for a worker at another."""
        await self.register(await workers.worker.node())
        await buyers.buyer.put(ROWS)
        await buyers.buyer.put(MODEL)
        return await self.order(await buyers.buyer.node(), ROWS, MODEL)

    async def finish(self, id, workers):
        await workers.worker.put(OUTPUT, id)
        await self.deliver(id)


def offer(address):
    contact = WorkerContact(WORKER.public_key, address)
    return replace(TOY_OFFER, home=VALIDATOR.address, capacity=4, contact=contact)


def order(address, *blobs):
    inputs = tuple(map(cid_of, blobs))
    envelope = Envelope(WORKER.address, bytes(16), bytes(81), address, 1)
    part = EnginePart(EngineSpec(TOY, b"", inputs[1:]), 100, ZERO_HASH, 0, envelope=envelope)
    return part_order(arguments=schema.encode(part), inputs=inputs, window_blocks=600)


@asynccontextmanager
async def open_scene(folder):
    with trio.fail_after(120):
        async with open_solo(FOUNDERS.genesis, VALIDATOR) as solo, trio.open_nursery() as nursery:
            yield Scene(solo, folder, nursery)
            nursery.cancel_scope.cancel()
