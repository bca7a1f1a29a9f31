"""Compares a receipt with the entry of its agent on the chain."""

from compute.answers.api import AnswerReceipt, read_steps
from compute.sdk.brought_agents import list_uncovered
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.agents.disputes import disputable_bytes
from p2p_aios.ledger.agents.queries import AgentView, GetAgent, get_agent
from p2p_aios.ledger.agents.records import NAME
from p2p_aios.ledger.governance.queries import GetChannel, get_channel
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import follows_chapter


async def compare_agent(
    client: Client, receipt: AnswerReceipt, agent: AgentView
) -> tuple[list[str], list[str]]:
    """Find differences, and notes on what is not proven or not covered by the bond."""
    differences, notes = await _compare_entry(client, receipt, agent)
    signed = [*(step.receipt for step in read_steps(receipt)), *receipt.batch]
    needed = max(own.chapter_version for own in signed)
    if needed > 1 and agent.record.bond and not await follows_chapter(client, NAME, needed):
        differences.append("the agent has a bond, but has signed what its chain cannot judge")
    longest = max(len(own.question.input) for own in signed)
    if agent.record.bond and longest > disputable_bytes(await client.params()):
        notes.append("the input may be too long for a dispute on this chain")
    return differences, notes


async def _compare_entry(
    client: Client, receipt: AnswerReceipt, agent: AgentView
) -> tuple[list[str], list[str]]:
    claim, spec, model = receipt.claim, agent.record.spec, agent.model
    if (spec.public_key, spec.name) != (receipt.signed.signer, claim.name):
        return [f"the signer is not agent {agent.record.number}"], []
    if spec.brought is not None:
        if claim.base is None or claim.base.id != spec.brought.id:
            return ["this is not the model that the agent has registered"], []
        return [], list_uncovered(agent.record, receipt)
    if claim.model is None:
        return ["the receipt names no model, as that of a registered agent must"], []
    if spec.channel is not None and model != claim.model:
        if claim.height > agent.height:
            return [f"this is not the agent's model, and the node is only at {agent.height}"], []
        try:
            model = (
                await client.read(get_agent, GetAgent(agent.record.number), claim.height)
            ).model
        except Invalid, Unavailable:
            name, channel = spec.channel, await client.read(get_channel, GetChannel(spec.channel))
            why = f"this node and checkpoint cannot prove what dao/{name} had at that height"
            if claim.model in channel.promoted:
                return [], [f"the DAO has promoted this model, and another one since; {why}"]
            return [f"the DAO has never promoted this model, or has taken it back; {why}"], []
    return [] if model == claim.model else [f"the agent had to answer with model {model}"], []
