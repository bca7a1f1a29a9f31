"""Runs the steps of a scan in several processes of this machine.

A process gets one step per line, as JSON, and answers with a line when the table of the step is
written. It ends when its input ends.

Other pools can run the steps elsewhere. `compute.cluster.scan_steps` uses the machines of a Ray
cluster.
"""

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack, suppress
from dataclasses import asdict
from pathlib import Path
from queue import SimpleQueue
from typing import Any, TypeAlias

from p2p_aios.bitcoin.steps import STEPS, Step, has_table, save_table
from p2p_aios.errors import AiosError, Trait, Unavailable
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.refusal import read_refusal, tell_refusal

StepOrder: TypeAlias = tuple[str, str, dict[str, Any]]
"""Name of the table, kind of the step, and its fields: a step for another process."""
StepPool: TypeAlias = Callable[[Path, Mapping[str, Step]], Iterator[None]]
"""Runs steps with the tables in the folder of a scan, and writes their tables there.

It yields after each step, and raises what the steps raise.
"""


def run_steps(
    scan: Path, steps: Mapping[str, Step], pool: StepPool, report: Callable[[float], None]
) -> None:
    """Run the steps whose tables are missing. steps: by the names of their tables.

    report: gets the share of the steps that is done.

    Raises what the pool raises.
    """
    missing = {name: step for name, step in steps.items() if not has_table(scan, name)}
    done = len(steps) - len(missing)
    for _ in pool(scan, missing):
        done += 1
        report(done / len(steps))


def local_pool(processes: int) -> StepPool:
    """Some processes of this machine. With 1, the steps run in this process.

    It raises Unavailable(`scan_process_ended`) if a process was killed.
    """

    def run(scan: Path, steps: Mapping[str, Step]) -> Iterator[None]:
        count = min(processes, len(steps))
        return _run_here(scan, steps) if count < 2 else _run_beside(scan, steps, count)

    return run


def order_of(name: str, step: Step) -> StepOrder:
    return name, type(step).__name__, asdict(step)


def run_order(scan: Path, order: StepOrder) -> tuple[str, str, str] | None:
    """Run a step, and write its table. Returns the error, for `read_refusal`, or None."""
    name, kind, fields = order
    try:
        save_table(scan, name, STEPS[kind](**fields).run(scan))
    except (AiosError, OSError) as error:
        return tell_refusal(error)
    return None


def _run_here(scan: Path, steps: Mapping[str, Step]) -> Iterator[None]:
    for name, step in steps.items():
        save_table(scan, name, step.run(scan))
        yield


def _run_beside(scan: Path, steps: Mapping[str, Step], processes: int) -> Iterator[None]:
    idle: SimpleQueue[subprocess.Popen[str]] = SimpleQueue()
    with ThreadPoolExecutor(processes) as threads, ExitStack() as ending:
        for _ in range(processes):
            child = subprocess.Popen(
                python_command("p2p_aios.bitcoin.pool", scan),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                env={**public_environment(), **ONE_THREAD},
            )
            idle.put(ending.enter_context(child))
            ending.callback(child.kill)
        jobs = [threads.submit(_ask, idle, name, step) for name, step in steps.items()]
        ending.callback(threads.shutdown, wait=False, cancel_futures=True)
        for job in as_completed(jobs):
            yield job.result()


def _ask(idle: "SimpleQueue[subprocess.Popen[str]]", name: str, step: Step) -> None:
    """Let an idle process run a step."""
    child = idle.get()
    order = json.dumps(order_of(name, step))
    answer = ""
    if child.stdin is not None and child.stdout is not None:
        with suppress(BrokenPipeError):
            print(order, file=child.stdin, flush=True)
        answer = child.stdout.readline()
    if not answer:
        raise Unavailable(
            "scan_process_ended",
            "a process of the scan was ended, perhaps because memory ran out: start the scan "
            "again with --jobs 1, and it goes on",
            Trait.AGAIN,
        )
    idle.put(child)
    if refusal := json.loads(answer):
        raise read_refusal(refusal)


def main(scan: Path) -> None:
    """Run the steps that come in."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent process decides.
    for line in sys.stdin:
        print(json.dumps(run_order(scan, json.loads(line))), flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
