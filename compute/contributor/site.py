"""What a running site does whichever way its work comes: load its data, and tell its owner."""

import logging
import os
from dataclasses import dataclass, field, replace
from typing import Final

import trio

from compute.cluster.environment import is_lean_start
from compute.contributor.agent import Agent, Policy
from compute.contributor.config import SiteConfig
from compute.contributor.data.origin import DataOrigin
from compute.contributor.loading import await_data, load_granted
from compute.contributor.offering import WARMED, WARMING, protection_text
from compute.contributor.orders import ProvenOrders
from compute.contributor.piped_child import POLL_S
from compute.contributor.registration import WorkerOffer, measure_speed
from compute.contributor.trust import ChainSource
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.node.work.worker_duties import NO_SANDBOX, choose_listing
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.system.process import WARM_UP
from p2p_aios.system.terminal import join_lines
from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import TABLES_ONLY
from p2p_aios.units import Amount, format_amount

WARMING_S_MAX: Final = 900.0

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RunningSite:
    config: SiteConfig
    key: KeyPair = field(repr=False)
    source: ChainSource
    policy: Policy
    origins: tuple[DataOrigin, ...]
    offer: WorkerOffer
    orders: ProvenOrders
    agent: Agent
    tell: ProgressListener

    @property
    def name(self) -> str:
        return format_address(self.key.address)

    async def load_data(self, nursery: trio.Nursery) -> None:
        """Give the agent its first table: now, or in the nursery once its owner has granted it."""
        if (data := await load_granted(self.origins[0], self.policy, self.key)) is None:
            nursery.start_soon(await_data, self.origins[0], self.policy, self.agent, self.key)
        else:
            await trio.to_thread.run_sync(self.agent.receive, data)

    async def make_ready(self) -> WorkerOffer:
        """Warm up and measure the speed. Parts can come as soon as the offer is registered."""
        if self.policy.batches and os.environ.get(WARM_UP) != "0":
            await self._warm_up()
            if is_lean_start():  # The kernels are on disk now, and a testnet should be small.
                self.agent.pool.rest()
        return replace(self.offer, speed=await trio.to_thread.run_sync(measure_speed))

    def introduce(self) -> None:
        """Tell the owner what the site will do."""
        policy, consent = self.policy, self.policy.consent
        chain, folder = policy.chain_id.hex(), str(self.config.folder)
        if invited := self.config.invited:
            lines = [f"site {invited.member}", f"profile {invited.profile}"]
        else:
            lines = [
                f"contributor {self.name}",
                f"chain {chain}",
                f"folder {folder}",
                f"fees up to {format_amount(policy.fee_max)} AIOS",
            ]
            if self.origins:
                lines.append(f"trains for {self._describe_submitters()}")
        if JobKind.TRAIN in policy.kinds:
            lines.append(f"least protection {protection_text(consent.protection)}")
            if not (consent.accepts_terms(None) or policy.needs_approval):
                lines.append(
                    "trains only with an ε, a privacy budget, or masks among partners; see "
                    "--protection and --partner"
                )
        if policy.batches:
            lines.append(f"runs batches: {', '.join((TABLES_ONLY, *policy.batches.bases.names))}")
            lines.append("runs anybody's training jobs with these models, on rows that they bring")
            if draft := policy.batches.draft:
                lines.append(f"drafts chats with {draft}, for the models whose tokens it shares")
            if mib := policy.batches.bases.brought_mib:
                is_offered = choose_listing((), mib).brought_mib
                lines.append(f"runs anybody's models up to {mib} MiB" if is_offered else NO_SANDBOX)
        if names := policy.studies.offered_names:
            lines.append(f"answers studies: {', '.join(names)}")
        if consent.epsilon_max is not None:
            lines.append(f"privacy budget ε = {consent.epsilon_max:g}, δ = {consent.delta:g}")
        figures = {"address": self.name, "chain_id": chain, "folder": folder}
        self.tell(ProgressEvent("agent", join_lines(*lines), figures))

    def tell_registered(self, bond: Amount) -> None:
        if self.config.invited and self.policy.needs_approval:
            text = "ready: `aios worker requests` shows what waits for your approval"
        elif not self.policy.kinds:
            text = "the chain knows which studies this site allows"
        else:
            text = join_lines(
                "registered on the chain: waiting for work",
                f"{format_amount(bond)} AIOS are locked; `aios worker retire` with this key "
                "returns them",
            )
        self.tell(ProgressEvent("registered", text, {"address": self.name, "bond": str(bond)}))

    async def _warm_up(self) -> None:
        """A worker that fails here may still be able to do its other work."""
        log.info("%s; the first start compiles kernels, which can take minutes", WARMING)
        call, begun_s = self.agent.pool.begin("warm_up"), trio.current_time()
        with trio.move_on_after(WARMING_S_MAX):
            while not call.done():
                await trio.sleep(POLL_S)
        if not call.done():
            self.agent.pool.drop(call)
            log.warning("%s unfinished, so the first parts may be late", WARMED)
        elif (fault := call.exception()) is not None:
            log.warning("%s with an error, which parts may meet too: %s", WARMED, fault)
        else:
            log.info("%s after %.0f s", WARMED, trio.current_time() - begun_s)

    def _describe_submitters(self) -> str:
        consent = self.policy.consent
        if JobKind.TRAIN not in self.policy.kinds:
            return "nobody on your data"
        if not self.config.checks_orders:
            return "everybody in the cluster"
        if consent.is_any_task and self.policy.needs_approval:
            return "anybody whose task you approve"
        if consent.is_any_task:
            return "all learning tasks: any stranger can choose the model that your data trains"
        named = ", ".join(sorted(map(format_address, consent.submitters)))
        return f"this account and {named}" if named else "this account only; see --allow-submitter"
