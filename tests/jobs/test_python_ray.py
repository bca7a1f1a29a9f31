"""A Ray Dataset goes through `p2p_aios.jobs` as one job, on a real cluster on loopback."""

import shutil
import subprocess

import pytest

from compute.cluster.environment import ensure_token, short_folder
from compute.cluster.raylet import Raylet, RayletConfig, head_arguments, raylet_environment
from p2p_aios.system.children import PYTHON
from testnet.folder.ports import choose_ports
from tests.jobs.buying import account
from tests.jobs.python_page import list_examples

pytestmark = [pytest.mark.slow, pytest.mark.large, pytest.mark.usefixtures("worker", "aios")]
HOST = "127.0.0.2"
START = """
import shutil, sys, tracemalloc
import numpy as np, pyarrow as pa, ray
from p2p_aios import jobs

ray.init(address=sys.argv[1], _node_ip_address="127.0.0.1")
MODEL = "encoder"
"""
CHECKS = """
texts = [f"text {n}" for n in range(6)]
wanted = jobs.embed(texts, model=MODEL, local=True)["embedding"].to_pylist()
tensors = dataset.map(lambda row: row | {"pixels": np.full((2, 2), row["id"])})
shuffled = jobs.embed(tensors.random_shuffle(seed=1), text="body", model=MODEL, max_cost=50)
shutil.rmtree("home/calls")  # Other hosts do not have these files either.
for result in embedded, shuffled:
    rows = result.map(lambda row: row).take_all()
    assert {row["id"]: list(row["embedding"]) for row in rows} == dict(enumerate(wanted))
assert all((row["pixels"] == row["id"]).all() for row in rows)
assert [row["id"] for row in shuffled.take_all()] != [*range(6)]
assert not dataset.context.execution_options.preserve_order

hours = np.arange(120)
waits = pa.table({"wait": pa.array(3600 * hours, pa.duration("s")), "y": hours > 60})
finer = waits.cast(pa.schema({"wait": pa.duration("ns"), "y": pa.bool_()}))
model = jobs.train(waits, label="y", model="linear", local=True)
typed = jobs.predict(ray.data.from_arrow([waits[:10], finer[110:]]), model=model, local=True)
assert [row["prediction"] for row in typed.take_all()] == [False] * 10 + [True] * 10

def widen(batch):
    text = "a" if batch["id"][0] else None  # The first block has another type.
    return pa.table({"text": [text], "load": [bytes(4 << 20)]})

large = ray.data.range(24, override_num_blocks=24).map_batches(widen, batch_size=1)
tracemalloc.start()
assert jobs.embed(large, model=MODEL, local=True).count() == 24
peak = tracemalloc.get_traced_memory()[1] + pa.default_memory_pool().max_memory()
assert peak < 48 << 20, peak
"""


def test_rows_stay_with_their_results_and_a_shuffle_is_not_paid_again(net, tmp_path):
    # With this variable, Ray takes the loopback address, and looks for no other.
    variables = {"RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}
    token, port, before = tmp_path / "token", choose_ports(1)[0], account(net)
    ensure_token(token)
    config = RayletConfig(short_folder(tmp_path), HOST, token, tmp_path / "log", 1, variables, True)
    head = Raylet(config, head_arguments(config, port), "gcs_server,raylet")
    program = [*PYTHON, "-c", START + list_examples("Ray Data")[0] + CHECKS, f"{HOST}:{port}"]
    try:
        head.start()
        net.call(head.wait_started)
        subprocess.run(program, env=raylet_environment(config), check=True, timeout=900)
    finally:
        head.stop()
        shutil.rmtree(config.folder, ignore_errors=True)
    assert account(net).nonce == before.nonce + 2, "one order, and its payment"
