"""`aios bench batch --part tables` with a few invented rows. No time is judged."""

import random
from pathlib import Path

import pytest

from testnet.data.census import ADULT_COLUMNS
from testnet.lab.bench.api import run_bench
from testnet.lab.bench.batch import prices, tables


@pytest.mark.slow
def test_bought_predictions_are_compared_with_local_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tables, "REPEATS", 1)
    monkeypatch.setattr(prices, "WORKERS", 5)
    draw, words = random.Random(0), ("Private", "Local-gov", "Self-emp")
    text = "".join(", ".join(draw.choices(words, k=len(ADULT_COLUMNS))) + "\n" for _ in range(300))
    (folder := tmp_path / "adult").mkdir()
    for name in ("adult.data", "adult.test"):
        (folder / name).write_text(text)

    options = {"data": tmp_path, "part": ["tables"], "rows": 200}
    result, table = run_bench("batch.parts", options, print, None)

    figures = result["figures"]
    assert figures["table_confidential_cpu_ratio"] > 0
    assert figures["table_same_bytes"] == figures["table_same_values"] == 1
    assert figures["table_parts"] == figures["table_price_ratio"] == 1
    assert 0 < figures["table_bytes_ratio"] < 1.5
    assert sum(f"target_{name}" in result["peers"] for name in figures) == 6
    assert [column.header for column in table.columns] == ["figure", "AIOS", "predict", "target"]
