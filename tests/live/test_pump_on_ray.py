"""`aios pump in --ray`: all machines of a real Ray cluster read the same snapshot of PostgreSQL,
or the same file. The chunks and images of a study use this cluster, too."""

import json
import os
import subprocess
import sys
import threading
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path
from unittest.mock import patch

import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from compute.contributor.standalone.own_cluster import WINDOW_CALLS, ClusterRunner, OwnCluster
from compute.sdk.studies import order_study
from compute.studies.frozen.embedding import BATCH_IMAGES
from p2p_aios.errors import Invalid
from p2p_aios.system.children import child_environment
from p2p_aios.tables.dataset import read_manifest
from testnet.lab.bench.data.databases import serve_postgres
from tests.compute.pretrained.tiny import write_image_model
from tests.live.raylets import TwoMachines, two_machines
from tests.pump.conftest import serve
from tests.pump.datasets import PASSWORD, rows_of
from tests.studies.pictures import embed, write_farms
from tests.studies.snapshots import snap

pytestmark = [pytest.mark.slow, pytest.mark.large]
ROWS = 4000


@contextmanager
def disturbed(address: str):
    """Somebody changes all rows again and again."""
    is_over = threading.Event()

    def disturb() -> None:
        with psycopg.connect(address, password=PASSWORD, autocommit=True) as database:
            while not is_over.wait(0.05):
                database.execute("UPDATE bank SET money = money + 1")

    writer = threading.Thread(target=disturb)
    writer.start()
    try:
        yield
    finally:
        is_over.set()
        writer.join()


def test_two_machines_read_one_snapshot(tmp_path: Path) -> None:
    for address in serve(serve_postgres):
        with psycopg.connect(address, password=PASSWORD, autocommit=True) as database:
            database.execute("CREATE TABLE bank (id int PRIMARY KEY, name text, money int)")
            database.execute(
                "INSERT INTO bank SELECT i, 'owner ' || i, 0 FROM generate_series(1, %s) i", [ROWS]
            )
        with two_machines() as cluster:
            with disturbed(address):
                done = pump_in(cluster, address, tmp_path / "bank", "--mask", "name")
            lines = "".join(f"{number},{number:07}\n" for number in range(ROWS))
            (tmp_path / "t.csv").write_text("id,code\n" + lines)
            pump_in(cluster, str(tmp_path / "t.csv"), tmp_path / "file")
            assert cluster.have_all_worked()
            check_chunks_of_a_study(cluster, tmp_path / "site.parquet")
            check_embeddings_of_a_study(cluster, tmp_path / "images")
    assert json.loads(done)["consistency"] == "one_state"
    rows = rows_of(tmp_path / "bank", read_manifest(tmp_path / "bank"))
    assert sorted(id for id, _, _ in rows) == list(range(1, ROWS + 1))
    assert len({money for _, _, money in rows}) == 1
    assert {name.rstrip("0") for _, name, _ in rows} == {"xxxxx "}
    found = rows_of(tmp_path / "file", read_manifest(tmp_path / "file"))
    assert found == [(number, f"{number:07}") for number in range(ROWS)]


def check_chunks_of_a_study(cluster: TwoMachines, path: Path) -> None:
    names = [f"x{number}" for number in range(20)]
    columns = np.random.default_rng(1).normal(size=(len(names), 1000 * (WINDOW_CALLS + 2)))
    pq.write_table(pa.table(list(columns), names), path)
    with patch("compute.contributor.studies.chunks.CHUNK_ROWS", 1000):
        snapshot = snap(path)

    def measure(chunk, place):
        if place < 0:
            raise Invalid("study_failed", "no such place")
        x = np.array([chunk.numbers(name) for name in names])
        return (place, (x @ np.exp(x).T).tobytes()), os.getpid()

    with closing(ClusterRunner(OwnCluster(cluster.address, cluster.token_file), "cpu")) as runner:
        with pytest.raises(Invalid, match="no such place"):
            list(snapshot.rows(runner).chunks.map(measure, count(-1)))
        with pytest.raises(ValueError, match="unreadable"):
            list(runner.map(abs, map(int, ["1", "unreadable"])))
        here, there = (
            dict(snapshot.rows(way).chunks.map(measure, count())) for way in (None, runner)
        )
        assert os.getpid() not in (*there.values(), runner(os.getpid))
    assert list(here) == list(there)
    assert len(there) == WINDOW_CALLS + 2


def check_embeddings_of_a_study(cluster: TwoMachines, folder: Path) -> None:
    farm = write_farms(folder / "farms", 2 * BATCH_IMAGES + 1)[0]
    (farm / "blue" / "3.png").write_bytes(b"")
    order = order_study("train-head", base=write_image_model(folder / "base"))
    here = embed(farm, order, home=None)
    with (
        closing(ClusterRunner(OwnCluster(cluster.address, cluster.token_file), "cpu")) as runner,
        patch("compute.studies.frozen.encoders.embed_pixels", side_effect=AssertionError),
    ):
        there = embed(farm, order, home=None, runner=runner)
    assert np.array_equal(here.vectors, there.vectors)
    assert (len(there.faults), there.vectors.any(axis=0).sum()) == (1, 2 * BATCH_IMAGES)


def pump_in(cluster: TwoMachines, source: str, dataset: Path, *options: str) -> str:
    """Returns what the command prints."""
    done = subprocess.run(
        [
            *(sys.executable, "-m", "p2p_aios.cli.main", "pump", "in", source, str(dataset)),
            *("--ray", cluster.address, "--ray-token-file", str(cluster.token_file)),
            *("--jobs", "4", "--part-rows", "100", "--json", *options),
        ],
        capture_output=True,
        text=True,
        env=child_environment() | {"AIOS_DATABASE_PASSWORD": PASSWORD},
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
