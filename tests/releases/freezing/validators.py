"""The part of the story in which validators vote, report, come and go."""

from dataclasses import replace
from functools import partial

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.records import ComputeParameters
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.learning.records import LearningParameters
from p2p_aios.ledger.oracle.records import ORACLE, OracleParameters, OraclePhase
from p2p_aios.ledger.registry.backing import influence_of
from p2p_aios.network.identity import peer_id_of
from p2p_aios.types.activation import AdoptChapter, ChapterActivated, ChapterAdopted, Edition
from p2p_aios.types.agents import AgentParameters
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.governance import GovernanceParameters
from p2p_aios.types.membership import DecideMembership
from p2p_aios.types.oracle import (
    DormantReport,
    OracleClosed,
    ReportDormant,
    SealDormant,
    dormant_seal,
)
from p2p_aios.types.registry import (
    BackValidator,
    RegisterValidator,
    ReportEvidence,
    RetireValidator,
    ReturnValidator,
    SetBeaconAnchor,
    ValidatorAway,
    peer_claim,
)
from p2p_aios.types.vote import Ballot, VoteKind
from p2p_aios.units import AIOS, ZERO_HASH
from tests.releases.freezing.stage import BY_ADDRESS, KEYS, ScriptedStage, Stage, beacon_of, key

KEEPER, SLEEPER, CHEAT = KEYS["keeper"], KEYS["sleeper"], KEYS["cheat"]
WINDOW_BLOCKS = 1200
"""The longest window after the vote. The genesis allows far less."""
DISPUTE_BLOCKS = 20


async def adopt(stage: Stage, edition: Edition) -> None:
    """The committee votes for an edition, and the chain goes on until it is active."""
    await vote(stage, edition)
    await stage.until(lambda: ChapterActivated(edition) in stage.events)


async def vote(stage: Stage, edition: Edition) -> None:
    """Members vote one after the other, until the edition is adopted."""
    action, adopted = AdoptChapter(edition, stage.epoch + 3), len(stage.seen(ChapterAdopted))
    for member in stage.committee():
        if len(stage.seen(ChapterAdopted)) == adopted:
            await stage.do((member, action))


async def change_rules(stage: Stage) -> None:
    """The newest version of each chapter but `membership`, and parameters that make no sense."""
    first_date_s = stage.chain.genesis.timestamp_ms // 1000
    terms = {
        "oracle": OracleParameters(first_date_s, 2**39, 0, 100, seal_blocks=4, report_blocks=4),
        "compute": ComputeParameters(8 * AIOS, WINDOW_BLOCKS),
        "learning": LearningParameters(AIOS // 4000, 500, 64, 3, 4),
        "governance": GovernanceParameters(2, 6, 4, 2, grace_blocks=100_000),
        "agents": AgentParameters(dispute_blocks=DISPUTE_BLOCKS),
    }
    for edition in RULEBOOK.newest:
        name = edition.chapter
        if name not in ("activation", "membership") and edition not in stage.chain.genesis.chapters:
            parameters = schema.encode(terms[name]) if name in terms else b""
            await vote(stage, replace(edition, parameters=parameters))
    await vote(stage, Edition("scores", 1, b"nonsense"))


async def close_network(stage: Stage) -> None:
    """All but the stranger become members. It was a worker and a backer, and is removed."""
    stranger = KEYS["stranger"]
    offer = RegisterWorker(KEEPER.address, 1, (JobKind.AGGREGATE,), 10 * AIOS)
    await stage.do((stranger, offer), (stranger, BackValidator(KEEPER.address)))
    await adopt(stage, Edition("membership", 1))
    for action in (
        DecideMembership(tuple(BY_ADDRESS), is_admitted=True),
        DecideMembership((stranger.address, KEYS["leaver"].address), is_admitted=False),
    ):
        voters = (member for member in stage.committee() if member != KEYS["leaver"])
        await stage.do((KEYS["leaver"], action), *((member, action) for member in voters))
    await stage.do((stranger, offer), code="not_admitted")


async def give_verdict(stage: Stage, id: bytes, epoch: int, finding, seal, report) -> None:
    """The jury of an audit or a dispute. seal, report: the classes of its two actions."""
    jury, chain = stage.committee(epoch), stage.chain.chain_id
    seals = (seal(id, answer_seal(chain, id, juror.address, finding, id)) for juror in jury)
    await stage.do(*zip(jury, seals, strict=True), fee=0)
    await stage.do(*((juror, report(id, finding, id)) for juror in jury), fee=0)


async def report_bitcoin(stage: Stage) -> None:
    """After a window without reports, all but one validator agree on less dormant bitcoin."""
    await stage.until(lambda: stage.seen(OracleClosed))
    await stage.until(lambda: _is_just_opened(stage))
    opened, dormant_sat = stage.state.require(ORACLE).opened, stage.chain.genesis.dormant_sat
    seals, reports = [], []
    for member in stage.committee(opened):
        claimed = dormant_sat * (2 if member == CHEAT else 99) // 100
        report = DormantReport(900_000, sha256(b"bitcoin block"), claimed)
        seal = dormant_seal(stage.chain.chain_id, opened, member.address, report, ZERO_HASH)
        seals.append((member, SealDormant(opened, seal)))
        reports.append((member, ReportDormant(opened, report, ZERO_HASH)))
    await stage.do(*seals, fee=0)
    await stage.do(*reports, fee=0)


def _is_just_opened(stage: Stage) -> bool:
    oracle = stage.state.require(ORACLE)
    return oracle.phase is OraclePhase.SEALING and oracle.deadline > stage.chain.tip.height


async def visit(stage: Stage, name: str) -> None:
    """A validator registers and retires. With the windows of the genesis, its bond returns soon."""
    chain, newcomer, peer = stage.chain, KEYS[name], key(f"peer of {name}")
    beacon = (chain.genesis.network, chain.params.beacon_chain_length)
    registration = RegisterValidator(
        newcomer.public_key,
        KEYS["bob"].address,
        peer_id_of(peer.secret),
        peer.sign_digest(peer_claim(chain.chain_id, newcomer.address)),
        beacon_of(newcomer, *beacon).anchor,
        chain.params.validator_bond_min,
    )
    await stage.do((newcomer, registration), (newcomer, RetireValidator()))


async def come_and_go(stage: Stage) -> None:
    """A backer with influence validates for a moment, which ends its backing."""
    name = max((name for name in KEYS if name.startswith("member")), key=partial(_influence, stage))
    assert _influence(stage, name)
    await stage.do((KEYS[name], BackValidator(KEEPER.address)))
    await visit(stage, name)
    await stage.do((KEYS[name], BackValidator(None)), code="backing_unchanged")
    await stage.do((KEYS[name], BackValidator(KEEPER.address)))
    await stage.do((KEYS[name], BackValidator(None)))


def _influence(stage: Stage, name: str) -> int:
    return influence_of(stage.state, KEYS[name].address)


async def leave_one(stage: ScriptedStage) -> None:
    """Ends when `keeper` is the whole committee, so that its node can go on alone."""
    beacon = (stage.chain.genesis.network, stage.chain.params.beacon_chain_length)
    await stage.do((KEYS["trainer 0"], BackValidator(KEEPER.address)))
    await stage.do((KEEPER, SetBeaconAnchor(beacon_of(KEEPER, *beacon, 1).anchor)), fee=0)
    await stage.until(lambda: stage.seen(ValidatorAway))
    await stage.do((SLEEPER, ReturnValidator()), fee=0)
    stage.silent = frozenset()
    ballots = (Ballot(VoteKind.NOTARIZE, stage.epoch, 1, sha256(block)) for block in (b"a", b"b"))
    evidence = ReportEvidence(*(stage.vote(CHEAT, ballot) for ballot in ballots))
    await stage.do((KEYS["bob"], evidence))
    await stage.do((KEYS["bob"], evidence), code="evidence_repeated")
    await stage.do((SLEEPER, RetireValidator()))
    await stage.until(lambda: stage.committee() == [KEEPER])
