"""A DAO on a chain in memory, with proposals in every state, for its pages."""

import time
from dataclasses import dataclass, replace

from p2p_aios.codec import schema
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.governance.queries import GetProposal, TryChanges, get_proposal, try_proposal
from p2p_aios.sdk.contracts.abi import read_abi
from p2p_aios.sdk.contracts.project import build_template
from p2p_aios.solo.chain import Solo
from p2p_aios.types import proposals
from p2p_aios.types.fairness import FairnessTerms, SensitiveColumn
from p2p_aios.types.governance import (
    CancelProposal,
    CastVote,
    DelegateVotes,
    ExecuteProposal,
    GovernanceParameters,
    SubmitProposal,
    Support,
)
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.money import Transfer
from p2p_aios.types.proposals import DAO_ADDRESS, PromotionGate, ProposedChange
from p2p_aios.types.standards import FairnessFinding, GateLimits
from p2p_aios.units import AIOS, Address, Amount, Hash, Millis
from tests.explorer.auditing import MARKUP, STANDARD, audit, tally, train_fairly
from tests.explorer.deploying import GAS, call, deploy_token
from tests.rpc.world import ALICE, BOB, GENESIS, TASK, VALIDATOR, WORKER, make_blocks

TERMS = GovernanceParameters(2, 4, 4, 4, 12, threshold=1)
QUICK = replace(
    GENESIS,
    timestamp_ms=Millis(time.time_ns() // 10**6),
    params=replace(GENESIS.params, work_price=Amount(10 * GENESIS.params.work_price)),
    chapters=tuple(
        replace(each, parameters=schema.encode(TERMS)) if each.chapter == "governance" else each
        for each in GENESIS.chapters
    ),
)
"""Short periods, and so young that the page can prove all epochs. Work costs so much that one round
gives a worker some voting power."""
GATE = PromotionGate(1, GateLimits(parity_difference=METRIC_ONE // 4))
GRANT = proposals.SpendTreasury(BOB.address, Amount(AIOS))
RUDE = f"{MARKUP}\n\N{RIGHT-TO-LEFT OVERRIDE}{'W' * 100}"


@dataclass
class Governed:
    token: Address
    submitted: Hash
    voted: Hash
    executed: Hash
    """The transactions of proposal 1."""


def proposing(
    *changes: ProposedChange, title: str = "A grant", description: str = ""
) -> SubmitProposal:
    return SubmitProposal(title, description, changes, GAS // 10, ())


async def await_state(solo: Solo, number: int, state: ProposalState) -> None:
    while (reached := (await solo.read(get_proposal, GetProposal(number))).state) is not state:
        assert reached in (ProposalState.PENDING, ProposalState.ACTIVE, ProposalState.QUEUED)
        await solo.finalize()


async def _vote(solo: Solo, *numbers: int) -> None:
    await await_state(solo, numbers[0], ProposalState.ACTIVE)
    await solo.act(*((ALICE, CastVote(number, Support.YES)) for number in numbers))


async def _prepare(solo: Solo) -> tuple[Address, Hash]:
    """A token of which the DAO has some, and a running task. Models 1 to 3 pass GATE."""
    terms = FairnessTerms((SensitiveColumn("sex", ("f", "m")),), "1")
    await solo.act((WORKER, replace(STANDARD, terms=terms)))
    finding = FairnessFinding((*[tally(180, 90, 90, 80)] * 2, tally(0, 0, 0, 0)))
    for model in (1, 2, 3):
        await solo.act((WORKER, ImportModel("digits", TASK.model, TASK.base, TASK.test_shard)))
        await audit(solo, model, 1, finding)
    await train_fairly(solo, rounds=1)
    token, _, _ = await deploy_token(solo)
    await solo.act((ALICE, call(token, "transfer", _transfer(DAO_ADDRESS, 100))))
    await solo.act((ALICE, Transfer(DAO_ADDRESS, Amount(50 * AIOS))))
    await solo.act((VALIDATOR, DelegateVotes(ALICE.address)))
    await make_blocks(solo, 2 * GENESIS.params.epoch_blocks - await solo.height() - 10)
    (task,) = await solo.act((ALICE, replace(TASK, commit_blocks=100)))
    return token, task


def _transfer(recipient: Address, count: int) -> bytes:
    return read_abi(build_template("token")).methods["transfer"].encode([recipient, count])


async def govern(solo: Solo) -> Governed:
    """On the chain of QUICK. ALICE votes for the validator, and WORKER for itself."""
    token, task = await _prepare(solo)
    first = proposing(
        proposals.SetGate("income", GATE),
        *(proposals.PromoteModel("income", model) for model in (1, 2, 3)),
        proposals.SetParameter("value.updates", 625_000_000),
        proposals.StopTask(task),
        proposals.CallAsDao(token, "transfer", _transfer(BOB.address, 7), Amount(0)),
        GRANT,
        title=RUDE,
        description=RUDE,
    )
    preloads = (await solo.read(try_proposal, TryChanges(first.changes))).preloads
    (submitted,) = await solo.act((ALICE, replace(first, gas=GAS, preloads=preloads)))
    await solo.act((ALICE, proposing(GRANT)), (ALICE, proposing(GRANT)))
    await await_state(solo, 1, ProposalState.ACTIVE)
    await solo.act((WORKER, CastVote(1, Support.ABSTAIN)))
    (voted,) = await solo.act((ALICE, CastVote(1, Support.YES, RUDE)))
    await _vote(solo, 2)
    await await_state(solo, 1, ProposalState.READY)
    (executed,) = await solo.act((ALICE, ExecuteProposal(1, GAS, preloads)))
    await make_blocks(solo, GENESIS.params.epoch_blocks - 10)

    prices = [proposals.SetParameter("work_price", price) for price in (5_000, 6_000, 6_000)]
    await solo.act(*((ALICE, proposing(each)) for each in prices))
    await _vote(solo, 4, 5)
    await await_state(solo, 4, ProposalState.READY)
    await solo.act((ALICE, ExecuteProposal(4, GAS, ())))
    await solo.act((ALICE, proposing(proposals.RollBackModel("income"))), (ALICE, proposing(GRANT)))
    await solo.act((ALICE, CancelProposal(8)))
    await _vote(solo, 7)
    await solo.act((ALICE, proposing(proposals.RetireModel("income", 3))))
    await make_blocks(solo, 2)
    stricter = proposals.SetGate("income", replace(GATE, policies=(token,)))
    await solo.act((ALICE, proposing(stricter)), (ALICE, proposing(GRANT)))
    await solo.finalize()
    return Governed(token, submitted, voted, executed)
