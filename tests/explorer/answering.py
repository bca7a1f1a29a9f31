"""Agents, receipts and disputes on a chain in memory, for their pages."""

from dataclasses import replace

from compute.answers.receipts import AnswerReceipt, sign_claim
from compute.answers.skills import canonical
from compute.export.manifest import plain_features
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.solo.chain import Solo
from p2p_aios.types.agents import AgentKind, AgentListing, RegisterAgent
from p2p_aios.types.answers import AnswerClaim, AnswerFinding, ReportDispute, SealDispute, Skill
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Hash
from tests.explorer.auditing import MARKUP
from tests.rpc.world import ALICE, WORKER

LISTING = AgentListing(f"https://hub.example/{'w' * 80}", AgentKind.RECOMMENDATION, ZERO_HASH)
AGENT = RegisterAgent(
    "advisor", 1, None, Amount(AIOS // 100), Amount(10 * AIOS), WORKER.public_key, LISTING
)
"""Of WORKER."""
INPUT = {"age": 39, "hours": 1e-7, MARKUP: "100", "\N{GRINNING FACE}": None, "\ufb33": 'a": \n'}
"""The last two names have another order in UTF-16 than as code points."""
OUTPUT = {"decision": MARKUP, "classes": [{"class": MARKUP, "probability": 1.0}]}


async def claim_of(solo: Solo, agent: int | None, model: int = 1) -> AnswerClaim:
    record = await solo.read(get_model, GetModel(model))
    features = record.features or plain_features(record.model).cid
    hashes = sha256(canonical(INPUT)), sha256(canonical(OUTPUT))
    return AnswerClaim(
        1, AGENT.name, agent, model, record.task, record.best, features, Skill.DECIDE, 0, 600_000,
        *hashes, await solo.height(), True,
    )  # fmt: skip


def signed(solo: Solo, claim: AnswerClaim, key=WORKER, **changes) -> AnswerReceipt:
    return AnswerReceipt(sign_claim(key, solo.chain_id, replace(claim, **changes)), INPUT, OUTPUT)


async def slash(solo: Solo, agent: int) -> Hash:
    """ALICE disputes an answer of an agent with model 1, and wins."""
    (id,) = await solo.act((ALICE, signed(solo, await claim_of(solo, agent)).dispute))
    await report(solo, id, ZERO_HASH)
    return id


async def report(solo: Solo, id: Hash, output: Hash) -> None:
    """The only validator ends a dispute with this finding."""
    finding = AnswerFinding(output)
    seal = answer_seal(solo.chain_id, id, solo.key.address, finding, id)
    for action in (SealDispute(id, seal), ReportDispute(id, finding, id)):
        await solo.act((solo.key, action))
