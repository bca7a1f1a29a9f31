"""Measure rounds of federated learning, and beside them the simulations of Flower and pfl.

The processor time hardly depends on what else the machine does, but the rounds per second do.

All train the same model with the same clients and rows. Each client makes one pass over its rows in
each round. Flower and pfl are installed into environments of their own. If this is not possible,
their figures are missing.

AIOS either sends one call for each client, as Flower does, or one for each of its processes. pfl
needs no calls, because it has only one process. `learning_page` explains the differences.
"""

import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np

import testnet.lab.bench.peers
from compute.cluster.environment import ensure_token
from compute.exact.quantize import dequantize
from compute.models.initial import initial_parameters
from p2p_aios.errors import Unavailable
from p2p_aios.system.children import python_command
from testnet.data.digits import load_digits_split
from testnet.lab.bench import Measured
from testnet.lab.bench.environments import Finished, make_environment, run_program
from testnet.lab.bench.learning.pupils import MODEL
from testnet.lab.bench.learning.rounds_page import write_page as write_page
from testnet.lab.resuming import ResultFile

ROWS: Final = 64
"""Rows of each client, drawn at random from the digits of scikit-learn."""
SPEED_ROUNDS: Final = {20: 60, 100: 16}
"""Number of clients, and of rounds, for the speed and the accuracy."""
MEMORY_ROUNDS: Final = {50: 2, 500: 2}
SEED: Final = 7
FLOWER: Final = ("flwr[simulation]==1.41.0", "numpy==2.4.6")
PFL: Final = ("pfl==0.6.0", "numpy==2.4.6")
TIMES: Final = {"flower": 1, "pfl": 4}
UNFINISHED: Final = "unfinished.jsonl"
"""File in the folder of the environments, with the figures of an interrupted run."""
AIOS: Final = ""
ONE_CALL_EACH: Final = "one_call_each_"
"""Prefixes of figures of AIOS: with a call for each process, and with a call for each client."""


@dataclass(frozen=True, slots=True)
class Learner:
    """A program that learns. `environments.run_program` can run it."""

    command: tuple[str, ...]
    """Without its last arguments, which are the file of the lesson and the number of rounds."""
    variables: Mapping[str, str]
    times: int = 1
    """How many times more rounds it gets, because they are too short to measure a few."""


def measure(
    environments: Path | None = None, report: Callable[[str], None] = lambda _: None
) -> Measured:
    """Returns (figures, peers): rounds per second, accuracy and memory, by number of clients.

    environments: folder in which Flower and pfl are installed, and stay installed. If the benchmark
    is interrupted, it continues there the next time. None means a temporary one. report: is told
    what failed, and why. Then figures are missing.
    """
    unfinished = None if environments is None else environments / UNFINISHED
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        learners = {
            AIOS: Learner(
                python_command("testnet.lab.bench.learning.classroom", "batched"), {}, 16
            ),
            ONE_CALL_EACH: Learner(
                python_command("testnet.lab.bench.learning.classroom", "single"), {}
            ),
            **_install_peers(environments or scratch, scratch, report),
        }
        kept = ResultFile(unfinished, (Path(__file__),))
        found = _measure_all(learners, scratch, kept, report)
    if unfinished is not None:
        unfinished.unlink(missing_ok=True)
    peers = {key: value for key, value in found.items() if key.startswith(("flower_", "pfl_"))}
    return {key: value for key, value in found.items() if key not in peers}, peers


def write_lesson(path: Path, clients: int) -> Path:
    """Write what all programs learn, for `peers.lesson.load`."""
    training, test = load_digits_split()
    rows = np.random.default_rng(SEED).integers(len(training.y), size=(clients, ROWS))
    base = dequantize(initial_parameters(MODEL, SEED.to_bytes(8, "big")))
    np.savez(path, x=training.x[rows], y=training.y[rows], test_x=test.x, test_y=test.y, base=base)
    return path


def _install_peers(
    folder: Path, scratch: Path, report: Callable[[str], None]
) -> dict[str, Learner]:
    """Flower and pfl, without those that cannot be installed."""
    # Their environments see only this one package of ours.
    code = scratch / "code"
    code.mkdir()
    (code / "peers").symlink_to(Path(*testnet.lab.bench.peers.__path__))
    token = scratch / "ray.token"
    ensure_token(token)
    variables = {
        "PYTHONPATH": str(code),
        "FLWR_HOME": str(scratch),
        "FLWR_TELEMETRY_ENABLED": "0",
        # Without it, every user of the machine could run code in Flower's cluster.
        "RAY_AUTH_MODE": "token",
        "RAY_AUTH_TOKEN_PATH": str(token),
        "RAY_USAGE_STATS_ENABLED": "0",
    }
    found = {}
    for name, packages in {"flower": FLOWER, "pfl": PFL}.items():
        try:
            python = make_environment(folder / name, packages)
        except Unavailable as error:
            report(f"without {name}: {error.message}")
            continue
        # The parent watch ends what the program leaves behind. AIOS has one for its cluster, too.
        command = python_command(
            "compute.cluster.parent_watch", "", "--", python, "-m", "peers", name
        )
        found[f"{name}_"] = Learner(command, variables, TIMES[name])
    return found


def figures_of(run: Finished, rounds: int) -> dict[str, float]:
    """Speed, processor time, and the accuracy after so many rounds.

    Only the second half is measured. In the first seconds, Ray still starts processes.
    """
    times_s = run.printed["times_s"][len(run.printed["times_s"]) // 2 :]
    cpu_s = np.interp(
        [times_s[0], times_s[-1]],
        [sample.at_s for sample in run.samples],
        # It decreases when processes end.
        np.maximum.accumulate([sample.cpu_s for sample in run.samples]),
    )
    return {
        "rounds_per_s": 1 / float(np.median(np.diff(times_s))),
        "cpu_ms_per_round": 1000 * float(np.ptp(cpu_s)) / (len(times_s) - 1),
        "accuracy": run.printed["accuracies"][rounds - 1],
    }


def memory_of(run: Finished) -> dict[str, float]:
    return {"memory_mb": max(sample.memory_mb for sample in run.samples)}


def _measure_all(
    learners: Mapping[str, Learner], scratch: Path, kept: ResultFile, report: Callable[[str], None]
) -> dict[str, float]:
    """Run all programs, without those that an interrupted run has measured."""
    known = {(program, clients): figures for (program, clients), figures in kept.read()}
    for clients, rounds in (SPEED_ROUNDS | MEMORY_ROUNDS).items():
        lesson = write_lesson(scratch / f"{clients}.npz", clients)
        for program, learner in learners.items():
            if (program, clients) in known:
                continue
            command = (*learner.command, str(lesson), str(learner.times * rounds))
            try:
                run = run_program(command, learner.variables, scratch)
            except Unavailable as error:
                report(f"{program.strip('_') or 'aios'} with {clients} clients: {error.message}")
                continue
            figures = figures_of(run, rounds) if clients in SPEED_ROUNDS else memory_of(run)
            known[program, clients] = figures
            kept.add([program, clients], figures)
    return {
        f"{program}{figure}_at_{clients}": value
        for (program, clients), figures in known.items()
        for figure, value in figures.items()
    }
