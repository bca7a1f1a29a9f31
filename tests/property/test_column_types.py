"""A column of any of Arrow's types keeps its type and meaning, by every way in.

Each seed draws values, and stores each column twice, in two of the types that can hold them.
"""

import datetime as dt
import random
import uuid
from decimal import Decimal

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from compute.export.model import load_model
from p2p_aios import jobs
from tests.studies.snapshots import run_on_files

pytestmark = pytest.mark.slow
HERE = {"local": True, "quiet": True}
ROWS, LEVELS = 240, 4
UNITS = ("s", "ms", "us", "ns")
START = dt.datetime(2021, 3, 4)
TEXTS = [pa.string(), pa.large_string(), pa.dictionary(pa.int8(), pa.string())]
ZONES = ("UTC", "Asia/Tokyo", "America/New_York")
INPUTS = {
    "flag": (lambda n: n % 2 == 0, [pa.bool_()]),
    "whole": (lambda n: n % 100, [pa.int8(), pa.uint16(), pa.int32(), pa.int64()]),
    "real": (lambda n: n / 4, [pa.float32(), pa.float64()]),
    "money": (lambda n: Decimal(n) / 4, [pa.decimal128(9, 2), pa.decimal128(20, 4)]),
    "word": (lambda n: f"w{n % 7}", TEXTS),
    "day": (lambda n: START.date() + dt.timedelta(n), [pa.date32(), pa.date64()]),
    "clock": (
        lambda n: dt.time(n % 24, n % 60),
        [pa.time32("s"), pa.time32("ms"), pa.time64("us"), pa.time64("ns")],
    ),
    "local": (lambda n: START + dt.timedelta(hours=n), [*map(pa.timestamp, UNITS)]),
    "zoned": (
        lambda n: START.replace(tzinfo=dt.UTC) + dt.timedelta(hours=n),
        [pa.timestamp(unit, zone) for unit in UNITS for zone in ZONES],
    ),
    "wait": (lambda n: dt.timedelta(minutes=n - 50), [*map(pa.duration, UNITS)]),
    "month": (lambda n: pd.Period("2020-01") + n, [None]),
    "week": (lambda n: pd.Period("2020-01-01", "W") + n, [None]),
}
"""For each column: its value for a number, and its types. None is that of pandas."""
KEPT = {
    "code": (lambda n: ["1.10", "2.5", "-", " 4", "NA", ""][n % 6], TEXTS),
    "nothing": (lambda _: None, [pa.null()]),
    "long": (lambda n: 2**63 + n, [pa.uint64()]),
    "bytes": (lambda n: b"\xff" * (n % 5), [pa.binary(), pa.large_binary()]),
    "hash": (lambda n: bytes([n % 256]) * 4, [pa.binary(4)]),
    "token": (lambda n: uuid.UUID(int=n).bytes, [pa.uuid()]),
    "waits": (
        lambda n: [dt.timedelta(n), None][: n % 3],
        [pa.list_(pa.duration(unit)) for unit in UNITS],
    ),
    "pair": (lambda n: [n, -n], [pa.list_(pa.int16(), 2)]),
    "record": (lambda n: {"n": n, "of": "1.10"}, [pa.struct({"n": pa.int32(), "of": pa.string()})]),
    "tags": (lambda n: [("a", n)], [pa.map_(pa.string(), pa.int64())]),
}


def draw_tables(seed):
    """The same rows, in two choices of types. Each input has a share in the label."""
    chance, tables = random.Random(seed), ({}, {})
    total = np.zeros(ROWS)
    for name, (value_of, kinds) in (INPUTS | KEPT).items():
        levels = sorted(chance.sample(range(400), LEVELS))
        places = [chance.randrange(LEVELS) for _ in range(ROWS)]
        cells = [None if chance.random() < 0.05 else value_of(levels[at]) for at in places]
        total += places if name in INPUTS else 0
        for table, kind in zip(tables, chance.sample(kinds * 2, 2), strict=True):
            table[name] = pa.array(cells if kind else pd.Series(cells), kind)
    return [pa.table(table | {"y": total > np.median(total)}) for table in tables]


def write_shards(folder, first, second, suffix):
    """The first half of the rows comes from one table, and the rest from the other."""
    folder.mkdir()
    paths = [folder / f"part-{number}{suffix}" for number in range(2)]
    for path, half in zip(paths, (first[: ROWS // 2], second[ROWS // 2 :]), strict=True):
        if suffix == ".parquet":
            pq.write_table(half, path, row_group_size=50)
        else:
            with pa.ipc.new_stream(path, half.schema) as writer:
                writer.write_table(half, 70)
    return paths


@pytest.mark.parametrize("seed", range(3))
def test_a_column_keeps_its_type_and_meaning(seed, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    first, second = draw_tables(seed)
    file = tmp_path / "second.parquet"
    pq.write_table(second, file)
    shards = write_shards(tmp_path / "parquet", first, second, ".parquet")
    arrows = write_shards(tmp_path / "arrow", second, first, ".arrow")
    frame, columns = first.select([*INPUTS, "y"]).to_pandas(), [*INPUTS, *KEPT]

    trained = jobs.train(frame, label="y", model="linear", out=tmp_path / "model", **HERE)
    assert {feature.name for feature in trained.features.features} >= {*INPUTS} - {"flag"}
    wanted, decided = trained.predict_proba(frame), trained.predict(frame)
    assert decided.dtype == bool
    assert (decided == frame.y).mean() > 0.75
    again = jobs.train(file, label="y", model="linear", ignore=[*KEPT], **HERE)
    model = load_model(trained.folder)
    polars = pl.from_arrow(second.select([*INPUTS]).drop_columns(["month", "week"]))
    polars = polars.with_columns(
        pl.Series(name, [None if pd.isna(cell) else str(cell) for cell in frame[name]])
        for name in ("month", "week")
    )
    for rows in (second, file, polars):
        assert np.array_equal(model.predict_proba(rows), wanted), seed
        assert np.array_equal(again.predict_proba(rows), wanted), seed

    for rows in (frame, polars, second, file, shards, arrows):
        result = pa.table(jobs.predict(rows, model=trained, **HERE))
        assert result["prediction"].to_pylist() == decided.tolist(), seed
        assert np.allclose(result["probability_true"], wanted[:, 1], atol=1e-6), seed
    stored = pq.read_table(file)
    for rows in (stored, file, shards, arrows):
        result = jobs.predict(rows, model=trained, keep=columns, **HERE)
        for name in columns:
            assert result[name].to_pylist() == stored[name].to_pylist(), (seed, name)
            if not isinstance(rows, list):
                assert plain(result[name].type) == plain(stored[name].type), (seed, name)
        assert result.select(["month"]).to_pandas().month.equals(frame.month)
    assert "zone" not in capsys.readouterr().err

    alike = write_shards(tmp_path / "alike", first, first, ".parquet")
    options = {"columns": [*INPUTS]}
    described = [run_on_files(sites, "describe", **options) for sites in (shards, alike)]
    assert described[0] == described[1], seed
    options |= {"label": "y", "model": "linear"}
    learned = [run_on_files(sites, "train", **options) for sites in (shards, alike)]
    assert learned[0] == learned[1], seed


def plain(kind):
    """A dictionary may get wider indices."""
    return ("dictionary", kind.value_type) if pa.types.is_dictionary(kind) else kind
