"""`python -m testnet.lab.simulate --seed S`: simulate a world, and print its figures.

Without other options, this is the same world that the tests create from this seed. With
`--villain`, all its villains are of this kind. `--calm` simulates a network without faults, to
measure its speed.
"""

import argparse
import json
import time

from p2p_aios.system.terminal import say
from testnet.lab.simulate.conditions import VILLAINS, Conditions, Fault, draw_conditions
from testnet.lab.simulate.figures import world_figures
from testnet.lab.simulate.world import run_world


def main() -> None:
    arguments = _parser().parse_args()
    began = time.perf_counter()
    for seed in range(arguments.seed, arguments.seed + arguments.worlds):
        conditions = _conditions(arguments, seed)
        world = run_world(conditions)
        report = {"seed": seed, **world_figures(world)}
        say(json.dumps(report) if arguments.json else _told(report))
    say(f"{arguments.worlds} worlds without a violated rule, {time.perf_counter() - began:.1f} s")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m testnet.lab.simulate", description=__doc__)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--worlds", type=int, default=1, help="number of seeds, starting at --seed")
    parser.add_argument("--nodes", type=int, default=4)
    parser.add_argument("--calm", action="store_true", help="no faults or lost messages")
    parser.add_argument("--duration-s", type=int, default=60, help="duration of a calm world")
    parser.add_argument("--kill", type=int, help="validator to kill in a calm world, at 10 s")
    parser.add_argument(
        "--detect-ms", type=int, default=20, help="time until peers notice the kill"
    )
    parser.add_argument(
        "--villain",
        choices=VILLAINS,
        help="kind of all villains; in a calm world, only validator 0",
    )
    parser.add_argument("--json", action="store_true")
    return parser


def _conditions(arguments: argparse.Namespace, seed: int) -> Conditions:
    if not arguments.calm:
        return draw_conditions(seed, arguments.nodes, arguments.villain)
    duration_ms = arguments.duration_s * 1000
    faults: tuple[Fault, ...] = ()
    if arguments.kill is not None:
        faults = (Fault(10_000, duration_ms - 10_000, "crash", (arguments.kill,)),)
    return Conditions(
        seed=seed,
        nodes=arguments.nodes,
        villains={0: arguments.villain} if arguments.villain else {},
        duration_ms=duration_ms,
        heal_ms=duration_ms - 5_000,
        detect_ms=arguments.detect_ms,
        epoch_blocks=40,
        faults=faults,
    )


def _told(report: dict[str, int | float]) -> str:
    return "  ".join(f"{name} {value:.0f}" for name, value in report.items())


if __name__ == "__main__":
    main()
