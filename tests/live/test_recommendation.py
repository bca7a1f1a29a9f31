"""The manual's recommendation, followed word for word on a small table."""

import re
from pathlib import Path

import pyarrow.csv
import pytest

from compute.export.model import load_model
from compute.export.recommending import Recommender
from tests.compute.features.shopping import purchases
from tests.live.manual import follow, steps_of

pytestmark = pytest.mark.large


@pytest.mark.slow
def test_a_reader_trains_a_recommendation_and_asks_it(tmp_path: Path) -> None:
    for seed, (name, users) in enumerate({"shop-a": 500, "shop-b": 500, "test": 100}.items()):
        pyarrow.csv.write_csv(purchases(users, seed), tmp_path / f"{name}.csv")
    printed = follow(tmp_path, *steps_of("researchers/models.md", "Recommend items"))
    assert re.search(r"^round 2: hit rate in the top 5 100.0 %", printed, re.M)
    assert "its 3 settled rounds give the same results again" in printed
    ranking = Recommender(load_model(tmp_path / "model")).recommend(["tea 0", "tea 1"], 2)
    assert {item for item, _ in ranking} == {"tea 2", "tea 3"}
    files = [file for file in (tmp_path / "model").rglob("*") if file.is_file()]
    assert not any(b"customer-" in file.read_bytes() for file in files)
