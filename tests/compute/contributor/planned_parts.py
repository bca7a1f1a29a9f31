"""Small trainings of an MLP in two parts, with the states that they must give."""

from functools import cache

import numpy as np
import pyarrow as pa
import trio

from compute.fitting.api import FitOptions, run_part
from compute.planning.training_job import plan_training
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.units import ZERO_HASH

X = np.random.default_rng(0).normal(size=(2, 200)).round(3)
TABLE = pa.table({"a": X[0], "b": X[1], "side": np.where(X[0] > X[1], "left", "right")})
OPTIONS = FitOptions("side", hidden=(8,), epochs=12, batch=16)
PART_MS = 20
ENDLESS = FitOptions("side", hidden=(512, 512), epochs=1000, batch=1, search=2)
"""No test waits for the end of its first part."""


@cache
def small_plan():
    return plan_training(TABLE, OPTIONS, part_ms=PART_MS)


@cache
def endless_plan():
    return plan_training(TABLE, ENDLESS, part_ms=280_000)


@cache
def right_states():
    plan, states = small_plan(), []
    for part in range(plan.trials[0].work.parts):
        before = states[-1].state if states else None
        states.append(run_part(plan.trials[0].work, part, before, plan.blobs.__getitem__))
    return states


def first_part(plan, trial=0):
    return TrainingPart(ZERO_HASH, plan.trials[trial].work, 0, None)


async def fetch(cid, _bytes_max):
    return (small_plan().blobs | endless_plan().blobs)[cid]


async def until_running(process, *threads):
    """Wait until its parts have these numbers of threads."""
    with trio.fail_after(120):
        while tuple(running.threads for running in process.store.read_running()) != threads:
            await trio.sleep(0.05)
