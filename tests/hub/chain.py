"""A chain in this process with a trained model, for agents that are registered."""

import time
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import trio

from compute.hub.following import open_registered
from compute.sdk.agents import draft_agent, find_agent
from p2p_aios.codec import schema
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.types.agents import AgentParameters
from p2p_aios.types.governance import CastVote, ExecuteProposal, SubmitProposal, Support
from tests.compute.export.training import register_worker, train_on_chain
from tests.ledger.governance.voting import GAS, TERMS, editions
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, VALIDATOR, make_blocks

PERIOD = 60
CHAPTERS = tuple(
    replace(own, parameters=schema.encode(AgentParameters(PERIOD, PERIOD)))
    if own.chapter == "agents"
    else own
    for own in editions()
)


@dataclass
class AgentChain:
    """It makes a block only when something waits."""

    solo: Solo
    client: Client
    url: str
    proposals: int = 0

    async def register(self, model="plans", **terms):
        action = await draft_agent(self.client, ALICE, model, "http://127.0.0.1:1", **terms)
        await self.solo.act((ALICE, action))
        return await self.agent(action.name)

    async def view(self, name="plans"):
        return await find_agent(self.client, name, [ALICE.address])

    async def agent(self, name="plans"):
        return await open_registered(self.client, await self.view(name), ALICE)

    async def enact(self, *changes):
        self.proposals += 1
        await self.solo.act((VALIDATOR, SubmitProposal("title", "", changes, GAS, ())))
        await make_blocks(self.solo, TERMS.delay_blocks)
        await self.solo.act((VALIDATOR, CastVote(self.proposals, Support.YES)))
        await make_blocks(self.solo, TERMS.voting_blocks + TERMS.timelock_blocks)
        await self.solo.act((VALIDATOR, ExecuteProposal(self.proposals, GAS, ())))


@asynccontextmanager
async def open_chain(chapters=CHAPTERS, **params):
    genesis = replace(GENESIS, chapters=chapters, timestamp_ms=time.time_ns() // 10**6)
    genesis = replace(genesis, params=replace(genesis.params, **params))
    async with (
        open_solo(genesis, VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
        trio.open_nursery() as nursery,
    ):
        await register_worker(solo)
        await train_on_chain(solo)
        nursery.start_soon(solo.run, 10**6)
        yield AgentChain(solo, client, served.url)
        nursery.cancel_scope.cancel()


async def eventually(is_so):
    """is_so: an async function."""
    with trio.fail_after(60):
        while not await is_so():
            await trio.sleep(0.01)
