"""The part of the story in which validators vote, report, come and go."""

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.compute.records import ComputeParameters
from p2p_aios.ledger.learning.records import LearningParameters
from p2p_aios.ledger.oracle.records import ORACLE, OracleParameters, OraclePhase
from p2p_aios.network.identity import peer_id_of
from p2p_aios.types.activation import AdoptChapter, ChapterActivated, ChapterAdopted, Edition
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
from tests.releases.freezing.stage import KEYS, ScriptedStage, Stage, beacon_of, key

KEEPER, SLEEPER, CHEAT = KEYS["keeper"], KEYS["sleeper"], KEYS["cheat"]
WINDOW_BLOCKS = 1200
"""The longest window after the vote. The genesis allows far less."""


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
    """A new chapter, new parameters of two others, and parameters that make no sense."""
    first_date_s = stage.chain.genesis.timestamp_ms // 1000
    oracle = OracleParameters(first_date_s, 2**39, 0, 100, seal_blocks=4, report_blocks=4)
    compute = ComputeParameters(8 * AIOS, WINDOW_BLOCKS)
    learning = LearningParameters(AIOS // 4000, 500, 64, 3, 4)
    for name, parameters in (("oracle", oracle), ("compute", compute), ("learning", learning)):
        await vote(stage, Edition(name, 1, schema.encode(parameters)))
    await vote(stage, Edition("scores", 1, b"nonsense"))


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


async def visit(stage: Stage) -> None:
    """A validator registers and retires. With the windows of the genesis, its bond returns soon."""
    chain, newcomer, peer = stage.chain, KEYS["newcomer"], key("peer of newcomer")
    beacon = (chain.genesis.network, chain.params.beacon_chain_length)
    registration = RegisterValidator(
        newcomer.public_key,
        KEYS["bob"].address,
        peer_id_of(peer.secret),
        peer.sign_digest(peer_claim(chain.chain_id, newcomer.address)),
        beacon_of(newcomer, *beacon).anchor,
        chain.params.validator_bond_min,
    )
    await stage.do((newcomer, registration))
    await stage.do((newcomer, RetireValidator()))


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
    await stage.do((SLEEPER, RetireValidator()), (KEYS["leaver"], RetireValidator()))
    await stage.until(lambda: stage.committee() == [KEEPER])
