"""Runs many worlds in several processes. These cannot import a function from `__main__`."""

import gc
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor

from tests.sim.buyer.chain import small_limits
from tests.sim.buyer.conditions import draw_conditions
from tests.sim.buyer.world import run_world

WORLDS_TOGETHER = 200
WORLDS_TOLD = 5000


def run_worlds(seeds: range, jobs: int) -> int:
    started_s, failed, ends = time.monotonic(), 0, Counter[str]()
    shares = [seeds[at : at + WORLDS_TOGETHER] for at in range(0, len(seeds), WORLDS_TOGETHER)]
    with ProcessPoolExecutor(jobs) as pool:
        for share, (failures, share_ends) in zip(shares, pool.map(run_share, shares), strict=True):
            for failure in failures:
                print(failure, flush=True)
            failed += len(failures)
            ends += share_ends
            if share.stop % WORLDS_TOLD == 0:
                print(f"all seeds below {share.stop:,} are done", flush=True)
    print("runs have ended with", ", ".join(f"{end}: {n:,}" for end, n in ends.most_common()))
    print(f"{len(seeds):,} worlds in {time.monotonic() - started_s:,.0f} s; {failed:,} failed")
    return 1 if failed else 0


def run_share(seeds: range) -> tuple[list[str], Counter[str]]:
    """Returns a line for each world that has failed, and how the runs of the others have ended."""
    gc.freeze()  # Else each collection looks at all the modules again.
    failures, ends = [], Counter[str]()
    with small_limits():
        for seed in seeds:
            conditions = draw_conditions(seed)
            try:
                ends.update(end or "success" for end in run_world(conditions).ends)
            except Exception as error:  # noqa: BLE001 - each failure is listed
                what = f"{type(error).__name__}: {error}"
                failures.append(f"--seed {seed} ({conditions.kind.name.lower()}) {what}")
    return failures, ends
