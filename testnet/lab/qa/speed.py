"""Trials that measure: throughput up to saturation and beyond, and finality with delay and loss."""

import signal
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

import trio

from testnet.lab.bench.usage import node_usage
from testnet.lab.qa.load import TransferLoad
from testnet.lab.qa.logs import final_per_s, read_echoes
from testnet.lab.qa.nodes import start_fleet, until_progress
from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.testbed import Testbed
from testnet.quantiles import median, quantile

RATES_PER_S: Final = (250, 500, 1000, 1500, 2000, 2500, 3000, 4000, 6000, 8000, 12000)
SUSTAINED_SHARE: Final = 0.9
"""The chain sustains a rate if at least this share of it becomes final in the same time."""
OVERLOADS: Final = (2, 4)
"""The trial ends with these multiples of the sustained rate."""
KEPT_SHARE: Final = 0.8
"""Under overload, the chain must finalize this share of its best rate."""
REFUSAL_MS_MAX: Final = 1000
"""Under overload, the longest median time from when a transfer is due until its refusal."""
STEP_S_MIN: Final = 10
"""Shortest measurement of a rate. With fewer blocks, chance would decide the verdict."""
WARM_UP_S: Final = 2.0
"""Load before each measurement, until blocks are equally full."""
LIGHT_PER_S: Final = 20
"""Transfers while finality is measured."""
IDLE_PINGS: Final = 10
DELAYS_TO_FINALITY: Final = 3
"""The proposal, the votes to notarize, and the votes to finalize."""
MARGIN_MS: Final = 60


def bound_ms(delay_ms: float) -> float:
    """The target for the median time from a proposal to its finality."""
    return DELAYS_TO_FINALITY * delay_ms + MARGIN_MS


def is_sustained(step: Mapping[str, Any]) -> bool:
    return bool(step["final_per_s"] >= SUSTAINED_SHARE * step["offered_per_s"])


def saturation_of(steps: Sequence[Mapping[str, Any]]) -> int | None:
    """The highest rate that was sustained, like all below it. None if not even the first was."""
    rate = None
    for step in steps:
        if not is_sustained(step):
            break
        rate = step["offered_per_s"]
    return rate


async def measure_throughput(testbed: Testbed) -> None:
    load = TransferLoad(testbed, 4)
    await start_fleet(testbed, load.fleet)
    steps = testbed.result.series.setdefault("steps", [])
    for rate in RATES_PER_S:
        steps.append(await _step(testbed, load, rate))
        if not is_sustained(steps[-1]):
            break
    sustained = saturation_of(steps)
    for factor in OVERLOADS:
        rate = factor * (sustained or RATES_PER_S[0])
        if rate > steps[-1]["offered_per_s"]:
            steps.append(await _step(testbed, load, rate))
    best = max(step["final_per_s"] for step in steps)
    testbed.result.figures |= {"sustained_per_s": sustained, "final_max_per_s": best}
    for step in steps:
        if step["offered_per_s"] > (sustained or 0):
            check_overload(testbed.result, step, best)
    await load.conclude()


def check_overload(result: TrialFindings, step: Mapping[str, Any], best_per_s: int) -> None:
    """Record whether the chain has gone on working in a step, and has refused the rest quickly."""
    at, final = f"at {step['offered_per_s']:,}/s", step["final_per_s"]
    is_kept = final > 0 and final >= KEPT_SHARE * best_per_s
    result.check(
        f"under overload, the chain finalizes {KEPT_SHARE} of its best rate",
        [] if is_kept else [f"{at}, {final:,} of {best_per_s:,}"],
    )
    faults = [f"{at}, an answer was {code}" for code in step["other_refusals"]]
    if (ms := step["refusal_p50_ms"]) is None:
        faults += [] if is_sustained(step) else [f"{at}, nothing was refused"]
    elif ms > REFUSAL_MS_MAX:
        faults.append(f"{at}, refusals took {ms:,.0f} ms")
    result.check("the rest is refused quickly, as `overloaded`", faults)


async def _step(testbed: Testbed, load: TransferLoad, rate: int) -> dict[str, Any]:
    testbed.tell(f"offering {rate:,} transfers a second")
    nodes, seconds = load.fleet.nodes, max(STEP_S_MIN, testbed.order.seconds)
    pids = [node.process.pid for node in nodes]
    async with load.offer(rate, WARM_UP_S + seconds) as offer:
        await trio.sleep(WARM_UP_S)
        from_s, before = time.time(), node_usage(pids)
        await trio.sleep(seconds)
        testbed.require_services()
        to_s, after = time.time(), node_usage(pids)
    await load.settle()
    await until_progress(testbed, nodes, blocks=0)
    latencies = load.latencies_ms(
        [transfer for transfer in offer.taken if transfer.due_s >= from_s]
    )
    refusals = [1000 * (at_s - due_s) for due_s, at_s in offer.refusals if due_s >= from_s]
    return {
        "offered_per_s": rate,
        "final_per_s": round(final_per_s(nodes[0].blocks(), from_s, to_s)),
        **_quantiles("latency", latencies),
        "refused_per_s": round(len(refusals) / (to_s - from_s)),
        **_quantiles("refusal", refusals),
        "other_refusals": sorted(offer.other_refusals),
        "cores": round((after.cpu_s - before.cpu_s) / (to_s - from_s), 2),
        "rss_mb": round(after.rss_mb),
    }


async def measure_finality(
    testbed: Testbed, validators: int = 4, delay_ms: int = 0, loss_percent: int = 0
) -> None:
    load, result = TransferLoad(testbed, validators), testbed.result
    nodes = load.fleet.nodes
    ends = nodes[0].process.host, nodes[-1].process.host
    means = testbed.topology.delay(delay_ms) if delay_ms else None
    idle = await testbed.round_trips(*ends, IDLE_PINGS)
    early = [f"a round trip took {ms} ms" for ms in idle if ms < 2 * delay_ms]
    result.check("the links work, and have their delay", early if idle else ["ping has no answer"])
    await start_fleet(testbed, load.fleet)
    if loss_percent:
        testbed.topology.lose(loss_percent)
    testbed.tell("measuring")
    async with load.offer(LIGHT_PER_S, WARM_UP_S + testbed.order.seconds) as offer:
        await trio.sleep(WARM_UP_S)
        pids = [node.process.pid for node in nodes]
        from_s, before, ping = time.time(), node_usage(pids), testbed.ping(*ends, "ping")
        await trio.sleep(testbed.order.seconds)
        testbed.require_services()
        to_s, after = time.time(), node_usage(pids)
        await ping.stop(signal.SIGINT)
    await load.conclude()
    measured = [[b for b in node.blocks() if from_s <= b.timestamp_s <= to_s] for node in nodes]
    lags = result.series["finality_ms"] = [block.lag_ms for blocks in measured for block in blocks]
    loaded, lost = read_echoes(ping.output())
    result.figures |= {
        "validators": validators,
        "delay_ms": delay_ms,
        "delay_by": means,
        "loss_percent": loss_percent,
        "idle_round_trip_p50_ms": median(idle),
        **_quantiles("round_trip", loaded),
        "pings": len(loaded) + lost,
        "pings_lost": lost,
        "cores": round((after.cpu_s - before.cpu_s) / (to_s - from_s), 2),
        "blocks_per_s": round(len(measured[0]) / (to_s - from_s), 2),
        **_quantiles("finality", lags),
        **_quantiles("latency", load.latencies_ms([t for t in offer.taken if t.due_s >= from_s])),
    }


def _quantiles(name: str, samples_ms: Sequence[float]) -> dict[str, float | None]:
    found = {f"{name}_p{percent}_ms": quantile(samples_ms, percent / 100) for percent in (50, 95)}
    return {key: None if ms is None else round(ms, 2) for key, ms in found.items()}
