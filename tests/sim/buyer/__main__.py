"""Runs many worlds of the buyer, or shows one of them step by step."""

import argparse
import gc
import multiprocessing
import sys
import time
from collections import Counter

from tests.sim.buyer.chain import small_limits
from tests.sim.buyer.conditions import draw_conditions
from tests.sim.buyer.world import run_world

WORLDS_TOGETHER = 200
WORLDS_TOLD = 5000


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.buyer", description=__doc__)
    parser.add_argument("--seed", type=int, help="show the trace of this one world")
    parser.add_argument("--worlds", type=int, default=1000, help="how many worlds to run")
    parser.add_argument("--first", type=int, default=0, help="the seed of the first")
    parser.add_argument("--jobs", type=int, default=1, help="how many processes run them")
    options = parser.parse_args()
    if options.seed is None:
        return run_worlds(range(options.first, options.first + options.worlds), options.jobs)
    print(conditions := draw_conditions(options.seed))
    with small_limits():
        run_world(conditions, print)
    return 0


def run_worlds(seeds: range, jobs: int) -> int:
    started_s, failed, ends = time.monotonic(), 0, Counter[str]()
    shares = [seeds[at : at + WORLDS_TOGETHER] for at in range(0, len(seeds), WORLDS_TOGETHER)]
    gc.freeze()  # Else each collection looks at all the modules again.
    with multiprocessing.Pool(jobs) as pool:
        for share, (failures, share_ends) in zip(shares, pool.imap(run_share, shares), strict=True):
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


if __name__ == "__main__":
    sys.exit(main())
