"""A network for tests of jobs, in a thread of the test's process. Its callers need no `await`.

    def test_a_liar_is_caught(net, aios):
        with net.working() as liar, liar.lying():
            ...

Workers share the test's modules. To patch the SDK only for the buyer, use `buying.patch_buyer`.
"""

import time
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass, replace
from unittest.mock import patch

import trio

from compute.contributor import registration, running
from compute.contributor.agent import Agent
from compute.contributor.api import BatchConsent, SiteConfig
from compute.contributor.standalone.confidential import ConfidentialParts
from compute.contributor.standalone.performing import DutyPerformer
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key, load_keystore, save_keystore
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.node.work import part_disputes
from p2p_aios.params import PRESETS
from p2p_aios.types.compute import JobKind, RetireWorker
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at
from testnet.folder.sites import write_site
from testnet.lab.attack.fake_rows import faking_rows
from testnet.lab.attack.false_label import changing_a_label
from testnet.one_process.running import InProcessNetwork, run_in_process
from tests.jobs.buying import WAIT_S_MAX
from tests.live.standing_testnet import QUICK_BLOCKS, Standing

PARAMS = replace(PRESETS["fast"], block_interval_ms=QUICK_BLOCKS)
"""Buyers look for news once in this interval, and turn seconds into windows by it."""


@contextmanager
def job_network(root, bases=()):
    """Run a `JobNetwork` without workers. bases: folders of pretrained models that all accept."""
    layout, started, stop = layout_at(root / ".testnet"), Future(), trio.Event()
    wish = Wish(nodes=1, workers=0, has_ray=False, params=PARAMS, batches=tuple(map(str, bases)))
    plan = create(layout, wish)

    async def serve():
        async with run_in_process(layout, plan) as parts:
            started.set_result(JobNetwork(layout, plan, parts, trio.lowlevel.current_trio_token()))
            await stop.wait()

    with ThreadPoolExecutor(1) as thread:
        serving = thread.submit(trio.run, serve)
        wait((started, serving), return_when=FIRST_COMPLETED)
        net = (started if started.done() else serving).result()
        try:
            yield net
        finally:
            if not serving.done():
                net.loop.run_sync_soon(stop.set)
            serving.result()


@dataclass(frozen=True)
class JobNetwork(Standing):
    """One validator that audits, with its RPC and its job service."""

    parts: InProcessNetwork
    loop: trio.lowlevel.TrioToken

    def call(self, function, *arguments):
        """Run an async function in the thread of the network."""

        async def run():
            with trio.fail_after(WAIT_S_MAX):
                return await function(*arguments)

        with ThreadPoolExecutor(1) as thread:  # The caller may be inside a Trio loop of its own.
            return thread.submit(trio.from_thread.run, run, trio_token=self.loop).result()

    def act(self, key, action):
        """Send an action, and make its block. Returns the id of its transaction."""
        return self.call(self.parts.chain.act, (key, action))[0]

    def read(self, lookup, *arguments):
        """Read the final state with a function such as those of `ledger.lookup`."""
        with self.parts.chain.chain.state() as state:
            return lookup(state, *arguments)

    def advance_until(self, holds):
        """Make blocks without a pause, so that deadlines pass: also those of honest workers."""
        deadline_s = time.monotonic() + WAIT_S_MAX
        while not holds():
            assert time.monotonic() < deadline_s
            self.call(self.parts.chain.finalize)

    @contextmanager
    def working(self, **changes):
        """Run a new `JobWorker`, which retires at the end. changes: of its `SiteConfig`."""
        worker = JobWorker(self, **changes)
        worker.start()
        try:
            yield worker
        finally:
            worker.stop()
            if (record := worker.record) and record.kinds:
                self.act(worker.key, RetireWorker())

    @contextmanager
    def rpc_down(self):
        """Close the RPC and kill the job service. They come back with the node's current file."""
        self.call(self.parts.rpc.stop)
        try:
            yield
        finally:
            self.call(self.parts.rpc.start)


class JobWorker:
    """A real worker for batches and trainings. For a further kind of cheat, patch its `agent`."""

    agent: Agent

    def __init__(self, net, **changes):
        self._net, self.key = net, generate_key()
        self.name = format_address(self.key.address)
        config = SiteConfig(
            net.layout.worker(self.name),
            (net.plan.nodes[0].url,),
            batches=BatchConsent(net.plan.allowed_batches),
            # Without standing work, which would make it silent at a time that no test chooses.
            kinds=(JobKind.EVALUATE,),
        )
        save_keystore(config.folder / "key.pem", self.key, None)
        write_site(net.layout, replace(config, **changes))
        treasury = load_keystore(net.layout.wallet("treasury"), None)
        net.act(treasury, Transfer(self.key.address, 1000 * AIOS))
        self._site = net.parts.make_site(self.name)

    @property
    def record(self):
        """What the chain knows of it. None after it has left."""
        return self._net.read(read_worker, self.key.address)

    @property
    def has_bond(self):
        return bool((record := self.record) and record.bond)

    def start(self):
        """Start it from its folder, and wait until it is registered."""

        def keep_agent(*arguments):
            self.agent = Agent(*arguments)
            return self.agent

        with patch.object(running, "Agent", keep_agent):
            self._net.call(self._site.start)

    def stop(self):
        """End it as Ctrl-C does, and wait until the chain knows."""
        with patch.object(registration, "STOPPING_S", WAIT_S_MAX):
            self._net.call(self._site.stop)
        self._net.call(self._net.parts.chain.finalize)

    @contextmanager
    def paused(self):
        """Let it begin no duty. The chain cannot tell this from a machine that is switched off."""
        perform, resumed = DutyPerformer._perform, trio.Event()

        async def perform_later(performer, *arguments):
            if performer._agent.address == self.key.address:
                await resumed.wait()
            await perform(performer, *arguments)

        try:
            with patch.object(DutyPerformer, "_perform", perform_later):
                yield
        finally:
            self._net.loop.run_sync_soon(resumed.set)

    @contextmanager
    def lying(self, share=1, containing=b""):
        """Let it fake this share of the rows of each part, and one label of each training.

        containing: as for `faking_rows`.
        """
        try:
            with faking_rows(share, self.agent.pool, containing), changing_a_label(self.agent.pool):
                self._net.call(self._end_actors)
                yield
        finally:
            self._net.call(self._end_actors)

    def returning_rubbish(self, output=b"rubbish"):
        """Let it deliver these bytes for each part, in a `with` block."""
        return patch.object(self.agent.pool, "answer", lambda *_: output)

    @contextmanager
    def withholding(self, patience_s=1):
        """Let it sign confidential parts, but upload no output. patience_s: of the validator."""
        upload = ConfidentialParts.upload

        async def upload_of_others(parts, *arguments):
            if parts._agent.address != self.key.address:
                await upload(parts, *arguments)

        with (
            patch.object(ConfidentialParts, "upload", upload_of_others),
            patch.object(part_disputes, "PATIENCE_S", patience_s),
        ):
            yield

    async def _end_actors(self):
        self.agent.pool.close()
