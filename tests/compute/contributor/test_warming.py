"""A worker gets no part before it is warm, and its first jobs then need no further kernel."""

import subprocess
import sys
from concurrent.futures import Future
from functools import partial
from pathlib import Path

import pytest
import trio

from compute.contributor.pool.process import BatchConsent, WorkPool
from compute.sdk.contributing import contribute
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.lookup import read_worker
from tests.compute.contributor.test_standalone import CAROL, hurry, open_rig  # noqa: F401

FIRST_JOBS = """
import pathlib, sys
from compute.contributor.pool.warming import _warm_actor
from compute.exact.compiling import _CheckedCache
from tests.compute.contributor.planned_parts import *
from tests.compute.contributor.test_batch_worker import make_part

_warm_actor(runs_graphs=False)
_CheckedCache._load_overload = lambda cache, *_: sys.exit(f"not warm: {cache}")
make_part(pathlib.Path(sys.argv[1]))
for model in ("trees", "linear", "mlp"):
    for label in ("side", "a"):
        plan = plan_training(TABLE, FitOptions(label, model=model))
        assert run_part(plan.trials[0].work, 0, None, plan.blobs.__getitem__).is_last
"""


@pytest.mark.slow
def test_the_warm_up_has_all_kernels_of_batches_and_trainings(tmp_path):
    command = [sys.executable, "-c", FIRST_JOBS, tmp_path / "bert"]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True)


async def test_a_worker_registers_only_after_its_warm_up_even_if_that_fails(
    tmp_path, monkeypatch, caplog
):
    caplog.set_level("INFO", "compute.contributor")
    monkeypatch.delenv("AIOS_WARM_UP")
    calls = {}
    monkeypatch.setattr(WorkPool, "begin", lambda _, method: calls.setdefault(method, Future()))
    async with open_rig(tmp_path) as rig, trio.open_nursery() as nursery:
        work = partial(contribute, batches=BatchConsent())
        nursery.start_soon(work, rig.urls[0], CAROL, None, tmp_path / "worker")
        await rig.until(lambda: calls)
        for _ in range(20):
            await rig.solo.finalize()
        assert "warming up for jobs" in caplog.text
        assert rig.read(read_worker, CAROL.address) is None
        calls["warm_up"].set_exception(Unavailable("job_failed", "no memory"))
        await rig.until(lambda: rig.read(read_worker, CAROL.address))
        nursery.cancel_scope.cancel()
    assert "no memory" in caplog.text
