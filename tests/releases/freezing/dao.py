"""The part of the story in which the DAO makes every kind of change."""

from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.governance.queries import get_proposal, try_proposal
from p2p_aios.types.governance import (
    CancelProposal,
    CastVote,
    DelegateVotes,
    ExecuteProposal,
    ProposalSubmitted,
    SubmitProposal,
    Support,
)
from p2p_aios.types.money import Transfer
from p2p_aios.types.proposals import (
    DAO_ADDRESS,
    CallAsDao,
    PromoteModel,
    PromotionGate,
    RetireModel,
    RollBackModel,
    SetGate,
    SetParameter,
    SpendTreasury,
    StopTask,
)
from p2p_aios.types.standards import GateLimits
from p2p_aios.units import AIOS
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.contracts.deploying import data, host
from tests.releases.freezing.contracts import deploy, deploy_template
from tests.releases.freezing.learning import ALICE, BOB, make_task
from tests.releases.freezing.stage import KEYS, Stage

CHANNEL = "loans"
GAS = 15_000_000
GRATEFUL = module(f"(drop {host('value')}) {host('emit', 0, 4, 0, 0)}", more=data(0, b"Paid"))


async def govern(stage: Stage, first: int, second: int) -> None:
    """Ends with the first model in CHANNEL, and a last proposal that is ready to be executed."""
    against, abstaining = KEYS["cheat"], KEYS["leaver"]
    others = (key for key in KEYS.values() if key not in (ALICE, against))
    await stage.do(*((key, DelegateVotes(ALICE.address)) for key in others))
    await stage.do((abstaining, DelegateVotes(None)), (BOB, Transfer(DAO_ADDRESS, 5 * AIOS)))
    reviewers = await deploy_template(stage, "reviewers", 1, [BOB])
    await stage.do(*((BOB, reviewers.call("approve", model)) for model in (first, second)))
    gate = PromotionGate(1, GateLimits(*[900_000] * 4), (reviewers.address,))
    task = await stage.submit(BOB, make_task(stage, commit_blocks=200))
    call = CallAsDao((await deploy(stage, GRATEFUL)).address, "run", b"", AIOS)
    for changes in (
        (SetGate(CHANNEL, gate), StopTask(task), call),
        (PromoteModel(CHANNEL, first), PromoteModel(CHANNEL, second, (reviewers.address,))),
        (RollBackModel(CHANNEL), RetireModel(CHANNEL, second)),
        (SetParameter("work_price", AIOS // 5000), SetParameter("share.data", 10**7)),
    ):
        number, twin = await _propose(stage, *changes), await _propose(stage, *changes)
        await _reach(stage, number, ProposalState.ACTIVE)
        await stage.do((against, CastVote(number, Support.NO, "too early")))
        await stage.do((abstaining, CastVote(number, Support.ABSTAIN)))
        await _accept(stage, number, twin)
        preloads = stage.ask(try_proposal, changes).preloads
        await stage.do((BOB, ExecuteProposal(number, GAS, preloads)))
        (stale,) = await stage.include([(BOB, ExecuteProposal(twin, GAS, preloads))], None)
        assert stale.code != "ok"
    gift = SpendTreasury(BOB.address, AIOS)
    await stage.do((ALICE, CancelProposal(await _propose(stage, gift))))
    await _propose(stage, gift)  # nobody votes
    await accept_gift(stage)


async def accept_gift(stage: Stage) -> None:
    await _accept(stage, await _propose(stage, SpendTreasury(BOB.address, AIOS)))


async def _propose(stage: Stage, *changes) -> int:
    preloads = stage.ask(try_proposal, changes).preloads
    await stage.do((ALICE, SubmitProposal("a change", "and its reasons", changes, GAS, preloads)))
    return stage.seen(ProposalSubmitted)[-1].proposal


async def _accept(stage: Stage, *numbers: int) -> None:
    await _reach(stage, numbers[-1], ProposalState.ACTIVE)
    await stage.do(*((ALICE, CastVote(number, Support.YES)) for number in numbers))
    await _reach(stage, numbers[-1], ProposalState.READY)


async def _reach(stage: Stage, number: int, state: ProposalState) -> None:
    await stage.until(lambda: stage.ask(get_proposal, number).state is state)
