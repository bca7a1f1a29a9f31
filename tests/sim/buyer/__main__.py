"""Runs many worlds of the buyer, or shows one of them step by step."""

import argparse
import sys

from tests.sim.buyer.chain import small_limits
from tests.sim.buyer.conditions import draw_conditions
from tests.sim.buyer.many_worlds import run_worlds
from tests.sim.buyer.world import run_world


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


if __name__ == "__main__":
    sys.exit(main())
