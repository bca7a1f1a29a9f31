"""Measures the peak memory of a training in a process of its own, without that of planning."""

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from compute.fitting.api import FitPlan, StateStore, run_part
from compute.pretrained.api import open_base
from p2p_aios.codec import schema
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.terminal import say
from p2p_aios.types.trainings import TrainingWork
from testnet.lab.bench.usage import peak_memory_mb


def measure_memory_mb(plan: FitPlan) -> float:
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        for blob in plan.blobs.values():
            StateStore(Path(folder)).save(blob)
        work = schema.encode(plan.trials[0].work).hex()
        command = python_command(__name__, folder, work, plan.options.base or "")
        return float(subprocess.check_output(command, env=child_environment()))


def _train(folder: str, encoded_work: str, base: str) -> None:
    if base:
        open_base(base)
    work, state = schema.decode(TrainingWork, bytes.fromhex(encoded_work)), None
    for part in range(work.parts):
        state = run_part(work, part, state, StateStore(Path(folder)).load).state
    say(str(peak_memory_mb(os.getpid())))


if __name__ == "__main__":
    _train(*sys.argv[1:])
