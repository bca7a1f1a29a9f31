"""The part of the story in which agents are paid, and their answers are disputed."""

from dataclasses import replace

from compute.verify.answers import repeat_answer
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.agents.records import DISPUTES
from p2p_aios.ledger.learning.models import get_model
from p2p_aios.types.agents import (
    CloseDeposit,
    FundDeposit,
    RenewAgent,
    RetireAgent,
    WithdrawAgentBond,
    WithdrawDeposit,
)
from p2p_aios.types.answers import (
    ANSWER_VERSION,
    AnswerFinding,
    DisputeAnswer,
    DisputeEnded,
    RepeatAnswer,
    ReportDispute,
    SealDispute,
)
from p2p_aios.types.pretrained import NONE_ALLOWED
from p2p_aios.units import ZERO_HASH
from tests.ledger.agents.entries import CLAIM, LISTING, PRICE, collection, entry
from tests.releases.freezing.learning import ALICE, BOB
from tests.releases.freezing.stage import Stage
from tests.releases.freezing.validators import DISPUTE_BLOCKS, give_verdict

QUESTION = b'{"hours":40,"income":52,"region":"north"}'
HONEST, LIAR, IMPOSTOR, LEAVING = range(1, 5)
"""Numbers of the agents. Only the first one stays, with its bond and a deposit."""


async def serve(stage: Stage, model: int) -> None:
    """model: the one in the channel `loans`."""
    own, following = {"model": model}, {"model": None, "channel": "loans"}
    entries = {"honest": following, "liar": own, "impostor": following, "leaving": own}
    for name, source in entries.items():
        await stage.do((ALICE, entry(ALICE, name=name, **source)))
    await stage.do((ALICE, RenewAgent(HONEST, replace(LISTING, endpoint="https://hub.example"))))
    for agent in (HONEST, LEAVING):
        await stage.do((BOB, FundDeposit(agent, 10 * PRICE)))
        await stage.do((ALICE, collection(stage.chain.chain_id, BOB, 3 * PRICE, agent)))
    await stage.do((ALICE, RetireAgent(LEAVING)), (BOB, CloseDeposit(LEAVING)))
    await stage.do((ALICE, WithdrawAgentBond(LEAVING)), code="agent_bond_locked")
    await stage.do((BOB, WithdrawDeposit(LEAVING)), code="deposit_locked")
    finding = find_answer(stage, model)
    newest = {"rules": ANSWER_VERSION, "steps": sha256(b"steps")}
    for agent, output, terms in ((HONEST, finding.output, {}), (LIAR, ZERO_HASH, newest)):
        id = await _dispute(stage, agent, model, output, **terms)
        jury = stage.state.require(DISPUTES, id).jury
        await give_verdict(stage, id, jury.epoch, finding, SealDispute, ReportDispute)
    await _dispute(stage, IMPOSTOR, 1, finding.output)  # its channel never had model 1
    assert [bool(ended.reward) for ended in stage.seen(DisputeEnded)] == [False, True, True]
    await stage.wait(DISPUTE_BLOCKS)
    await stage.do((ALICE, WithdrawAgentBond(LEAVING)), (BOB, WithdrawDeposit(LEAVING)))


def find_answer(stage: Stage, model: int) -> AnswerFinding:
    record, question = stage.ask(get_model, model), CLAIM.question(QUESTION)
    request = RepeatAnswer(question, record.model, record.best, record.features, NONE_ALLOWED)
    return repeat_answer(request, list(map(stage.blobs.get, request.blobs))).answer.finding


async def _dispute(stage: Stage, agent: int, model: int, output: bytes, **terms) -> bytes:
    claim = replace(CLAIM, agent=agent, model=model, input=sha256(QUESTION), output=output, **terms)
    signature = ALICE.sign_digest(claim.digest(stage.chain.chain_id))
    return await stage.submit(BOB, DisputeAnswer(claim, signature, QUESTION))
