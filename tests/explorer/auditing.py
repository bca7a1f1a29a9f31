"""A task with sensitive columns, standards and audits on a chain in memory, for their pages."""

from dataclasses import replace

from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.solo.chain import Solo
from p2p_aios.solo.rounds import play_round
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.fairness import FairnessTerms, GroupTally, Mitigation, SensitiveColumn
from p2p_aios.types.learning import METRIC_ONE, Reason, RoundResult, Score
from p2p_aios.types.model import Objective
from p2p_aios.types.protection import NO_PROTECTION
from p2p_aios.types.standards import (
    FairnessFinding,
    GateLimits,
    OrderAudit,
    PublishStandard,
    ReportAudit,
    SealAudit,
)
from p2p_aios.units import FIXED_ONE, ZERO_HASH, Hash
from tests.rpc.world import ALICE, TASK, WORKER

MARKUP = "<img src=x>"
TERMS = FairnessTerms(
    (
        SensitiveColumn(f"town {MARKUP}", ("Oslo", "Köln", MARKUP, "W" * 64)),
        SensitiveColumn("age", ("30", "50"), has_bands=True),
    ),
    positive="1",
)
FAIR_TASK = replace(
    TASK,
    plan=replace(TASK.plan, mitigation=Mitigation(1, (), 2 * FIXED_ONE)),
    features=cid_of(b"features"),
    fairness=TERMS,
)
STANDARD = PublishStandard(
    "census", cid_of(b"rows"), 360, 9000, Objective.CLASSIFICATION, TERMS, 30,
    GateLimits(parity_difference=METRIC_ONE // 10, f_normalised=METRIC_ONE // 2),
)  # fmt: skip


def tally(rows: int, positives: int, selected: int, hits: int) -> GroupTally:
    wrong = positives + selected - 2 * hits
    return GroupTally(rows, positives, selected, hits, wrong * METRIC_ONE, 0)


def tallies_of(number: int) -> tuple[GroupTally, ...]:
    """Of a round: the gaps narrow. One town has 7 rows, one none, and nobody young is positive."""
    more = 8 * number
    towns = [(200, 100, 110, 90), (113, 50, 20 + more, 18 + more), (7, 3, 2, 2), (0, 0, 0, 0)]
    ages = [(60, 0, 6, 0), (140, 73, 50 + more, 44 + more), (160, 100, 96, 81)]
    return tuple(tally(*counts) for counts in (*towns, (40, 20, 20, 15), *ages, (0, 0, 0, 0)))


async def train_fairly(solo: Solo, rounds: int, **terms: object) -> Hash:
    """FAIR_TASK, of which WORKER trains so many rounds. Each is better than the one before."""
    kinds, bond = (JobKind.TRAIN, JobKind.EVALUATE), solo.chain.params.worker_bond_min
    offer = RegisterWorker(solo.key.address, 2, kinds, bond, (ALICE.address,))
    await solo.act((WORKER, replace(offer, protection=NO_PROTECTION)))
    (task,) = await solo.act((ALICE, replace(FAIR_TASK, **terms)))
    for number in range(rounds):
        score = Score((50 - number) << 24, 90, 100)
        result = RoundResult(cid_of(b"model %d" % number), score, (7,), 7, (Reason.EARNED,))
        counted = replace(result, tallies=tallies_of(number))
        await play_round(solo, task, number, [WORKER], cid_of(b"update"), counted)
    return task


async def audit(solo: Solo, model: int, standard: int, finding: FairnessFinding) -> list[Hash]:
    """The transactions that order it, seal the finding and publish it."""
    (id,) = await solo.act((ALICE, OrderAudit(model, standard)))
    seal = answer_seal(solo.chain.chain_id, id, solo.key.address, finding, ZERO_HASH)
    sealed = await solo.act((solo.key, SealAudit(id, seal)))
    return [id, *sealed, *await solo.act((solo.key, ReportAudit(id, finding, ZERO_HASH)))]
