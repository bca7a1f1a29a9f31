"""`aios worker`, except that the last byte of every job's output is wrong."""

import sys
from collections.abc import Sequence
from dataclasses import replace

from compute.contributor import assigned_jobs
from compute.jobs import Job, JobOutput, run_job
from compute.training.trainer import Trainer
from p2p_aios.cli.main import main


def run_falsely(asked: Job, inputs: Sequence[bytes], trainer: Trainer | None) -> JobOutput:
    """In place of `run_job`."""
    output = run_job(asked, inputs, trainer)
    *rest, last = output.blob
    return replace(output, blob=bytes((*rest, last ^ 1)))


if __name__ == "__main__":
    assigned_jobs.run_job = run_falsely  # type: ignore[attr-defined]
    sys.exit(main(["worker", *sys.argv[1:]]))
