"""Runs the steps of a bitcoin scan on all machines of an operator's Ray cluster.

Each step is a task of Ray, and needs one processor core. The machines read and write the same
files, for example on a network drive. A task that was lost with its machine runs again on another
one.
"""

import platform
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from compute.cluster.joining import join_cluster
from p2p_aios.bitcoin.pool import StepOrder, StepPool, order_of, run_order
from p2p_aios.bitcoin.steps import Step, has_table
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.refusal import read_refusal, tell_refusal

ATTEMPTS: Final = 3
SEEN_S_MAX: Final = 90.0
"""A network drive may show a new file only after a minute."""
POLL_S: Final = 0.05


def open_ray_pool(address: str, token_file: Path | None) -> StepPool:
    """Connect this process to the cluster at host:port. Raises as `join_cluster`."""
    join_cluster(address, token_file)
    return run_on_ray


def run_on_ray(scan: Path, steps: Mapping[str, Step]) -> Iterator[None]:
    """A `StepPool`, for a process that is connected to a cluster.

    Raises also Invalid(`scan_folder_unshared`), Unavailable(`scan_process_ended`).
    """
    import ray

    run = ray.remote(run_shared).options(
        num_cpus=1, max_retries=ATTEMPTS - 1, scheduling_strategy="SPREAD"
    )
    waiting = {run.remote(str(scan), order_of(*each)): each[0] for each in steps.items()}
    try:
        while waiting:
            (done,), _ = ray.wait(list(waiting), num_returns=1)
            if refusal := ray.get(done):
                raise read_refusal(refusal)
            _await_table(scan, waiting.pop(done))
            yield
    except ray.exceptions.RayError as error:
        raise Unavailable(
            "scan_process_ended",
            f"a step of the scan was lost {ATTEMPTS} times ({type(error).__name__}), perhaps "
            "because memory ran out: start the scan again, and it goes on",
            Trait.AGAIN,
        ) from None
    finally:
        for task in waiting:
            ray.cancel(task)


def run_shared(scan: str, order: StepOrder) -> tuple[str, str, str] | None:
    """Run a step on any machine of the cluster. Returns its error, as `run_order`."""
    if not Path(scan).is_dir():
        return tell_refusal(
            Invalid(
                "scan_folder_unshared",
                f"the machine {platform.node()} does not see {scan}: choose a folder with --work "
                "that all machines of the cluster share, as they must share the bitcoin data",
            )
        )
    return run_order(Path(scan), order)


def _await_table(scan: Path, name: str) -> None:
    gives_up_at = time.monotonic() + SEEN_S_MAX
    while not has_table(scan, name):
        if time.monotonic() > gives_up_at:
            raise Invalid(
                "scan_folder_unshared",
                f"another machine has written a table to {scan}, but it does not appear here: "
                "choose a folder with --work that all machines of the cluster share",
            )
        time.sleep(POLL_S)
