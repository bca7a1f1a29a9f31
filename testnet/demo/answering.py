"""The end of `aios testnet demo --full`: an agent answers over MCP, and its receipt is verified."""

import json
from dataclasses import dataclass, replace
from typing import Final

import httpx2
import mcp
from mcp.client.streamable_http import streamable_http_client

from compute.answers.receipts import RECEIPT_KEY, AnswerReceipt
from compute.answers.skills import Json
from compute.sdk import agents
from compute.sdk.answer_checks import AnswerVerification, source_of
from compute.sdk.models import fetch_model
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.agents.queries import AgentStatus
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk import Client
from p2p_aios.units import AIOS, Amount, format_amount
from testnet.demo.servers import serving_agents
from testnet.govern.story import CHANNEL, GovernStory

BOND: Final = Amount(100 * AIOS)
QUESTION: Final = {"age": 52, "education-num": 16, "hours-per-week": 45}
ANSWER_S_MAX: Final = 60.0


@dataclass(frozen=True, slots=True)
class CheckedAnswer:
    receipt: AnswerReceipt
    verification: AnswerVerification


async def ask_and_verify(dao: GovernStory) -> CheckedAnswer:
    """Alice serves the model of the DAO's channel. What is wrong goes to the figures of `dao`.

    Raises Unavailable(`check_failed`), and as `serving` and the SDK.
    """
    # The hub tells the chain its own address when it renews the entry.
    action = await agents.draft_agent(
        dao.client, dao.alice, f"dao/{CHANNEL}", "http://127.0.0.1", bond=BOND
    )
    await dao.client.send_and_wait(dao.alice, action)
    terms = f"follows dao/{CHANNEL}, with a bond of {format_amount(BOND)} AIOS"
    dao.tell("aios agent register", f"Alice's agent {terms}")
    async with serving_agents(dao.layout, dao.plan, CHANNEL) as hub:
        dao.tell("aios agent serve", f"its hub answers at {hub.url}")
        dao.tell("", f"an MCP client asks: {json.dumps(QUESTION)}")
        receipt = await _ask_over_mcp(hub.url, CHANNEL, QUESTION)
        dao.tell("", f"the agent answers: {_describe(receipt.output)}")
        genesis = load_genesis(dao.layout.genesis_file)
        async with Client(dao.plan.nodes[-1].url, checked=genesis) as light:
            return CheckedAnswer(receipt, await _verify(dao, light, receipt))


async def _ask_over_mcp(url: str, tool: str, arguments: Json) -> AnswerReceipt:
    async with (
        httpx2.AsyncClient(trust_env=False, timeout=ANSWER_S_MAX) as http,
        mcp.Client(streamable_http_client(f"{url}/mcp", http_client=http)) as client,
    ):
        result = await client.call_tool(tool, arguments)
    if result.is_error or result.meta is None:
        raise Unavailable("check_failed", f"the agent has not answered: {result.content}")
    receipt = agents.parse_receipt(result.meta.get(RECEIPT_KEY))
    if (
        receipt.input != arguments
        or not receipt.output.items() <= result.structured_content.items()
    ):
        raise Unavailable("check_failed", "the receipt is not that of the question and its answer")
    return receipt


async def _verify(dao: GovernStory, light: Client, receipt: AnswerReceipt) -> AnswerVerification:
    proven = await agents.verify_answer(light, receipt)
    checks = agents.recompute_answer(proven, receipt, await fetch_model(light, source_of(receipt)))
    changed = replace(receipt, output=receipt.output | {"decision": "another one"})
    agent, problems = checks.agent, [*checks.differences, *checks.notes]
    standing = agent and (agent.status, agent.record.spec.channel, agent.record.bond)
    if standing != (AgentStatus.ALIVE, CHANNEL, BOND):
        problems.append("the chain does not show the agent as it was registered")
    if receipt.claim.model != dao.figures.promoted[-1]:
        problems.append("the answer is not one of the promoted model")
    if not (await agents.verify_answer(light, changed)).differences:
        problems.append("a receipt with another decision passes too")
    if not problems:
        dao.tell("aios verify answer", "a light client proves agent and model from the genesis")
        dao.tell("", "calculated again, the answer is the same to the bit")
        dao.tell("", "with another decision in it, the receipt is refused")
    dao.figures.problems += problems
    return checks


def _describe(output: Json) -> str:
    reasons = ", ".join(f"{own['feature']} {own['effect']:+.2f}" for own in output["reasons"])
    decision = "it abstains" if output["abstained"] else output["decision"]
    return f"{decision}, with a probability of {output['probability']:.1%}; reasons: {reasons}"
