"""Pages about fairness, and whether the browser calculates reports and verdicts as the node."""

import json
import random
from dataclasses import replace
from itertools import pairwise

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.fairness import chapter
from p2p_aios.ledger.fairness.gate import GateFault, find_objections
from p2p_aios.ledger.fairness.report import make_report
from p2p_aios.types.fairness import (
    DEVIATION_MAX,
    FairnessTerms,
    GroupTally,
    SensitiveColumn,
    are_sound,
)
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.model import Objective
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.standards import FairnessFinding, GateLimits, OrderAudit
from tests.explorer.auditing import MARKUP, STANDARD, TERMS, audit, tallies_of, train_fairly
from tests.explorer.proving import proving, verdicts
from tests.explorer.visiting import needs_chromium, visit
from tests.rpc.world import ALICE, TASK, WORKER, make_blocks, open_world

pytestmark = [pytest.mark.slow, needs_chromium]
CASES = 400
TEXT = "document.querySelector('main').innerText"
VERDICTS = {(1, 1): "refused", (1, 2): "passed", (2, 1): "unfit", (2, 2): "expired", (3, 1): "open"}
FAIRNESS_READS = [
    ("fairness.report", {"number": 1}),
    ("fairness.standard", {"number": 2}),
    ("fairness.standards", {}),
    ("fairness.standards", {"before": 2, "limit": 5}),
    *(("fairness.verdict", {"model": model, "standard": number}) for model, number in VERDICTS),
]
READ = """async (read) => {
    const { checking } = await import("/explorer/frame/checking.js");
    while (checking.phase !== "ready") await new Promise((resolve) => setTimeout(resolve, 20));
    const { state, except = [] } = await (await checking.read(...read)).mark;
    return [state, ...except].join();
}"""
# The texts keep every digit, and `===` tells a number from a BigInt, as the page's own check does.
CALCULATE = """async ([given, expected]) => {
    const { parseExact } = await import("/explorer/frame/digits.js");
    const { findObjections, makeReport } = await import("/explorer/proof/fairness.js");
    const { compare } = await import("/explorer/proof/marks.js");
    const [limits, ...counted] = parseExact(given);
    const report = makeReport(...counted);
    const mark = compare(parseExact(expected), [report, findObjections(report, limits)]);
    return mark.differences?.map(({ path }) => path.join(".")) ?? mark.except;
}"""


def draw_tally(rng, rows, objective):
    positives, selected = (rng.choice((0, rows, *rng.choices(range(rows + 1), k=6))) for _ in "ps")
    hits = rng.randint(max(0, positives + selected - rows), min(positives, selected))
    deviation, norm = rng.randint(0, rows + 1) * METRIC_ONE, 0
    if objective is Objective.REGRESSION:
        deviation = rng.getrandbits(rng.choice((0, 20, 30, 40, 57)))
        norm = rng.randint(0, deviation)
    if rng.random() < 0.02:
        deviation = norm = DEVIATION_MAX
    return GroupTally(rows, positives, selected, hits, deviation, norm)


def draw_case(rng):
    """Limits, and the arguments of `make_report`."""
    objective, rows = rng.choice(list(Objective)), rng.choice((1, 2, 90, 400, 10**5, 2**32 - 1))
    columns, tallies, count = [], [], rng.randint(1, 4)
    for place in range(count):
        values = tuple(map(str, range(rng.randint(2, 32 // count - 2))))
        columns.append(SensitiveColumn(f"column {place}", values, has_bands=rng.random() < 0.5))
        # Equal cuts make empty groups, and near ones small groups.
        cuts = [rng.choice((0, 29, 30, rows, *rng.choices(range(rows), k=8))) for _ in range(32)]
        ends = sorted(min(cut, rows) for cut in cuts[: len(columns[-1].titles) - 1])
        tallies += [draw_tally(rng, b - a, objective) for a, b in pairwise((0, *ends, rows))]
    terms = FairnessTerms(tuple(columns), "1")
    assert are_sound(terms, tallies)
    limits = (rng.choice((None, rng.randrange(METRIC_ONE), METRIC_ONE, 2**56)) for _ in range(4))
    return GateLimits(*limits), terms, objective, tallies, rng.choice((1, 2, 30))


async def test_the_browser_makes_the_same_reports_and_objections(tmp_path):
    rng, cases, faults = random.Random(9), [], set()
    for _ in range(CASES):
        limits, terms, objective, tallies, rows_min = draw_case(rng)
        report = make_report(terms, objective, tallies, rows_min)
        objections = find_objections(report, limits)
        faults |= {(objection.fault, objection.found is None) for objection in objections}
        given = [*map(schema.to_json, (limits, terms, objective)), [*map(schema.to_json, tallies)]]
        expected = [schema.to_json(report), [*map(schema.to_json, objections)]]
        cases.append([json.dumps([*given, rows_min]), json.dumps(expected)])
    assert len(faults) == 2 * len(GateFault) - 2, "each fault, and each figure also as unknown"
    async with open_world() as solo, proving(tmp_path, solo) as browser:
        assert await verdicts(browser, CALCULATE, cases) == [{"value": []}] * CASES


async def make_audits(solo):
    """The audits of VERDICTS, and model 4 without one. Returns texts, by the page that has them."""
    task = await train_fairly(solo, rounds=3)
    imported = ImportModel("digits", TASK.model, TASK.base, TASK.test_shard)
    await solo.act(*[(WORKER, imported)] * 3)
    # On its first visit, the page proves only transactions of the latest epoch.
    await make_blocks(solo, solo.chain.params.epoch_blocks - await solo.height())
    by_age = replace(TERMS, columns=TERMS.columns[1:])
    lax = replace(STANDARD, terms=by_age, limits=GateLimits(error_difference=METRIC_ONE // 2))
    (published,) = await solo.act((WORKER, STANDARD))
    await solo.act((ALICE, lax))
    ordered, _, reported = await audit(solo, 1, 1, FairnessFinding(tallies_of(2)))
    await audit(solo, 1, 2, FairnessFinding(tallies_of(2)[5:]))
    await audit(solo, 2, 1, FairnessFinding((), "column_missing"))
    await solo.act((ALICE, OrderAudit(2, 2)))
    await make_blocks(solo, chapter.AUDIT_BLOCKS + 1)
    await solo.act((ALICE, OrderAudit(3, 1)))
    publisher = format_address(WORKER.address)[:10]
    return {
        f"task/{task.hex()}": ("0.231 (0.117–0.335)", "30 to under 50", "Penalty 2"),
        "standards": ("census, number 1", "census, number 2", publisher, f"town {MARKUP}, age"),
        "standard/1": (publisher, f"Köln, {MARKUP}", "Parity gap\n0.1\n"),
        "standard/2": ("selects nobody",),
        "verdict/1/1": (
            publisher,
            f"town {MARKUP}: {MARKUP} has 7 rows, but 30 are needed.",
            "no audit row is of the group WWW",
            "the parity gap may be as large as 0.335, but at most 0.1 is allowed.",
        ),
        "verdict/1/2": ("Passed", "Within the limit of 0.5"),
        "verdict/2/1": ("Unfit", "column_missing"),
        "verdict/2/2": ("Expired",),
        "verdict/3/1": ("at work",),
        f"transaction/{published.hex()}": ("standard was published", "Values\n30\n50", "\n0.1\n"),
        f"transaction/{ordered.hex()}": ("Model 1 under standard 1, for", "Of the latest audit"),
        f"transaction/{reported.hex()}": ("A fairness audit has ended",),
        "model/2": ("Unfit", "Expired"),
        "model/1": ("59 decisions", "0.550 0.481–0.617", "Penalty 2", "Refused", "Passed"),
    }


async def test_fairness_is_shown_and_proven(tmp_path, monkeypatch):
    monkeypatch.setattr(chapter, "AUDIT_BLOCKS", 4)
    async with open_world() as solo:
        pages = await make_audits(solo)
        async with proving(tmp_path, solo) as browser:
            marks = await verdicts(browser, READ, FAIRNESS_READS)
            assert marks == [{"value": "proven"}] * len(FAIRNESS_READS)
            paths = (path.partition("/") for path in pages)
            sent = [("tx.get", {"id": id}) for page, _, id in paths if page == "transaction"]
            assert await verdicts(browser, READ, sent) == [{"value": "proven"}] * 3
            absent = [
                ("fairness.report", {"number": 2}),
                ("fairness.verdict", {"model": 4, "standard": 1}),
            ]
            refusals = await verdicts(browser, READ, absent)
            assert refusals == [{"code": "unknown_report"}, {"code": "unknown_audit"}]

            for path, texts in pages.items():
                await visit(browser, path)
                for text in texts:
                    await browser.until(f"{TEXT}.includes({json.dumps(text)})")
                assert not await browser.run("!!document.querySelector('main img, [role=alert]')")
            rows = "[...document.querySelectorAll('tr')].map((row) => row.textContent)"
            assert f"{MARKUP} not compared7{'Too few rows' * 4}" in await browser.run(rows)
            await visit(browser, "model/4")
            assert "Fairness" not in await browser.run(TEXT)

            for lie in (flatter, lambda truth: truth[1:] if isinstance(truth, tuple) else None):
                monkeypatch.setattr(solo, "read", lying(solo, lie))
                marks = await verdicts(browser, READ, FAIRNESS_READS)
                assert marks == [{"value": "wrong"}] * len(FAIRNESS_READS)
            assert browser.complaints == []


def flatter(truth):
    """The smallest change to an answer about fairness."""
    if isinstance(truth, tuple):
        return tuple(map(flatter, truth))
    if hasattr(truth, "f_normalised"):
        figure = truth.f_normalised
        return replace(truth, f_normalised=replace(figure, high=figure.high - 1))
    if hasattr(truth, "status"):
        return replace(truth, status=type(truth.status)(truth.status % 5 + 1))
    return replace(truth, height=truth.height + 1)


def lying(solo, lie, subject="fairness."):
    async def read(query, *arguments, **options):
        truth = await type(solo).read(solo, query, *arguments, **options)
        return lie(truth) if truth and query.name.startswith(subject) else truth

    return read
