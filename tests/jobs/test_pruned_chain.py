"""What a buyer has saved is still verified after the node has pruned all that it may."""

import os
from pathlib import Path

import pytest

from p2p_aios.node.serving.job_child import sweep_jobs
from p2p_aios.types.node_jobs import ENDED, INPUT, JOB_FILES, OUTPUT
from tests.jobs.buying import wait_until
from tests.jobs.inputs import PREDICT, TRAIN, by_default
from tests.node.pruning import prune_all

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("table_model")]
LINEAR = (*TRAIN, "--model", "linear")


def test_outputs_and_models_are_verified_and_a_late_worker_works(net, aios, node):
    with net.working(), net.working():
        aios(*PREDICT, "-o", "public.csv", "--yes")
        aios(*by_default(PREDICT), "-o", "confidential.csv", "--yes")
        aios(*LINEAR, "-o", "trained", "--yes")
        id = node.start(rows=["a", "b"])
        assert node.end(id)["state"] == "done"
    (saved := Path("saved")).mkdir()
    for name in JOB_FILES:
        (saved / name).write_bytes(node.http.get(f"/job/{id}/{name}").raise_for_status().content)

    (folder,) = net.layout.root.rglob(id)
    wait_until((folder / ENDED).exists)
    os.utime(folder / ENDED, (1, 1))
    sweep_jobs(folder.parent)
    assert not folder.exists()
    net.call(prune_all, net.parts.chain)
    blobs = net.parts.chain.blobs
    for file in [path for path in (blobs.root / "blobs").rglob("*") if path.is_file()]:
        file.unlink()

    aios("node", "checkpoint", "--out", "checkpoint.json")
    for words in (
        ("job", "public.csv"),
        ("job", "confidential.csv"),
        ("job", saved / OUTPUT, "--input", saved / INPUT),
        ("model", "trained"),
        ("model", "trained", "--retrain", "houses.csv"),
    ):
        assert aios("verify", *words)["verified"]
        assert aios("verify", *words, "--checkpoint", "checkpoint.json")["verified"]
    assert aios("verify", "supply")["supply_ok"]

    with net.working(), net.working():
        aios(*LINEAR, "--seed", "7", "-o", "later", "--yes")
    assert aios("verify", "model", "later", "--checkpoint", "checkpoint.json")["verified"]
