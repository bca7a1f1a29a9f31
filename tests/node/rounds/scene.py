"""Nodes with real sockets, disks and round stores, which all read one chain with studies."""

from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from p2p_aios.errors import AiosError
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.mempool.mempool import Mempool
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.node import open_network
from p2p_aios.node.peers.rounds import RoundPeers
from p2p_aios.node.serving.child_link import ChildLink
from p2p_aios.node.serving.node_link import NodeLink
from p2p_aios.node.serving.running import LocalNode
from p2p_aios.rpc.chain.running import RoundSettings
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import open_solo
from p2p_aios.types.rounds import ROUND_QUOTA_BYTES, TAGS_BYTES
from p2p_aios.types.studies import CancelStudy, RoundTerms, StepRole
from testnet.one_process.running import ServiceTask
from tests.ledger.studies.sites import OFFER, answer, join, request
from tests.node.founders import PARAMS, Founders, key
from tests.rpc.test_rpc_sign_in import TOKEN, public

SUBMITTER, STRANGER = key("submitter"), key("stranger")
SITES = tuple(key(f"site {number}") for number in range(3))
VALIDATOR = Founders(1).validators[0]
FOUNDERS = Founders(
    1,
    replace(PARAMS, epoch_blocks=200),
    rich=(SUBMITTER, STRANGER, *SITES),
    chapters=FIRST_EDITIONS,
)
UNIT = 1 << 14


def item(name, size=UNIT):
    return Random(name).randbytes(size)


def plain_sum(chunks):
    """The sum in Python's own integers."""
    size = len(chunks[0])
    lanes = [(0, 8), (8, 8), *((start, 4) for start in range(TAGS_BYTES, size, 4))]
    return b"".join(
        (
            sum(int.from_bytes(chunk[start : start + width], "little") for chunk in chunks)
            % 256**width
        ).to_bytes(width, "little")
        for start, width in lanes
    )


@contextmanager
def refused(code, *traits):
    with pytest.raises(AiosError) as caught:
        yield
    assert caught.value.code == code, caught.value
    assert all(map(caught.value.has, traits))


async def until(condition):
    with trio.fail_after(60):
        while not condition():
            await trio.sleep(0.02)


class SceneNode:
    """Its RPC reaches it over the link of the RPC process, and limits this machine, too."""

    def __init__(self, scene, name, peers, settings, limits):
        self._solo, self.root = scene.solo, scene.folder / name
        self._settings = RoundSettings(str(self.root), **settings)
        self._limits = limits
        self._config = NetworkConfig(
            key(name).secret, FOUNDERS.chain_id, peers=peers, discovers=False
        )
        self.task = ServiceTask(scene.nursery, self._serve)

    async def _serve(self, task_status):
        chain = self._solo.chain
        async with (
            open_network(self._config) as self.network,
            trio.open_nursery() as nursery,
            AsyncExitStack() as clients,
        ):
            self.peers = RoundPeers(self.network, chain, self._settings)
            near, far = trio.testing.memory_stream_pair()
            node = LocalNode(SimpleNamespace(rounds=self.peers), None)
            link = NodeLink(far, self.root, self._settings)
            nursery.start_soon(ChildLink(near, node, Mempool()).run)
            nursery.start_soon(link.run, id)
            backend, config = StoredBackend(chain.snapshot, link), public(**self._limits)
            self.url = await nursery.start(serve_rpc, backend, self._solo.feed, config)

            async def connect(token=None, signer=None):
                client = Client(self.url, token, signer=signer, tries=1)
                return (await clients.enter_async_context(client)).round_store

            self.sites = [await connect(signer=site) for site in SITES]
            self.submitter = await connect(signer=SUBMITTER)
            self.stranger = await connect(signer=STRANGER)
            self.operator, self.nobody = await connect(TOKEN), await connect()
            task_status.started()
            await trio.sleep_forever()

    async def restart(self):
        await self.task.stop()
        await self.task.start()

    def slots(self, study):
        return {path.name for path in self.root.glob(f"{study.hex()}/*")}

    def files(self, pattern="*"):
        return [path for path in self.root.rglob(pattern) if path.is_file()]


class Scene:
    def __init__(self, solo, folder, nursery):
        self.solo, self.folder, self.nursery = solo, folder, nursery

    async def start(self, name, *peers, limits=None, **settings):
        addresses = tuple(peer.network.addresses[0] for peer in peers)
        settings = {"quota_bytes": ROUND_QUOTA_BYTES} | settings
        node = SceneNode(self, name, addresses, settings, limits or {})
        await node.task.start()
        for peer in peers:
            await node.network.host.wait_connected(peer.network.peer)
            await peer.network.host.wait_connected(node.network.peer)
        return node

    async def submit(self, upload_bytes=4 * UNIT):
        """Begin a study that all sites have joined. upload_bytes: None for one without rounds."""
        terms = upload_bytes and RoundTerms(upload_bytes)
        spec = request(SITES, steps_max=99, blocks=999, rounds=terms)
        (study,) = await self.solo.act((SUBMITTER, spec))
        await self.solo.act(*((site, join(study)) for site in SITES))
        return study

    async def answer(self, study, role=StepRole.PLAIN):
        with self.solo.chain.state() as state:
            step = State(state).require(STUDIES, study).step
        answers = [(site, replace(answer(study, step, site), role=role)) for site in SITES]
        await self.solo.act(*answers)

    async def end(self, study):
        await self.solo.act((SUBMITTER, CancelStudy(study)))


@asynccontextmanager
async def open_scene(folder):
    with trio.fail_after(300):
        async with open_solo(FOUNDERS.genesis, VALIDATOR) as solo, trio.open_nursery() as nursery:
            offer = replace(OFFER, submitters=(SUBMITTER.address,))
            await solo.act(*((site, offer) for site in SITES))
            yield Scene(solo, folder, nursery)
            nursery.cancel_scope.cancel()
