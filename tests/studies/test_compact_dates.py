"""Dates such as 20241231 are never subtracted as numbers, however a table stores them."""

from decimal import Decimal

import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet as pq
import pytest

from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid
from tests.live.aios_here import AiosHere
from tests.studies.snapshots import cells_of, run_on_files, snap
from tests.studies.test_derived import PRIVACY

ROWS = {
    "start": [20201215, 20201220, 20201231, 20200301],
    "died": [20210114, None, None, None],
    "seen": [None, 20210119, 20210130, 20200331],
    "ended": [0, 0, 99999999, 20200331],
    "month": [202012, 202012, 202101, 202003],
    "price": [20201215, 20000000, 19500000, 20774410],
    "event": [1, 0, 0, 1],
}
REFUSAL = r"study_column_unfit.*dates as numbers such as 20241231.*write 2024-12-31"


@pytest.fixture
def file(tmp_path):
    pq.write_table(pa.table(ROWS), tmp_path / "a.parquet")
    return tmp_path / "a.parquet"


@pytest.mark.parametrize("stored", ["int32", "double", "decimal", "text", "csv", "dataset"])
def test_every_way_of_storing_them_is_noticed(file, stored):
    table, path = pa.table(ROWS), file
    if stored == "csv":
        pyarrow.csv.write_csv(table, path := file.with_suffix(".csv"))
    elif stored == "dataset":
        AiosHere({"AIOS_HOME": str(file.parent)})("pump", "in", file, path := file.parent / "set")
    elif stored == "decimal":
        decimals = {name: [n and Decimal(n) for n in ROWS[name]] for name in ("start", "seen")}
        pq.write_table(pa.table(decimals), file)
    else:
        kind = pa.type_for_alias("string" if stored == "text" else stored)
        pq.write_table(table.cast(pa.schema(dict.fromkeys(ROWS, kind))), file)
    with pytest.raises(Invalid, match=REFUSAL):
        snap(path, derive="days = seen - start")


@pytest.mark.parametrize(
    "derive",
    [
        "days = coalesce(died, seen) - pmin(start, seen)",
        "days = ifelse(event == 1, died, seen) - 20200101",
        "years = seen / 365.25 - as.numeric(start) / 365.25",
        ["end = coalesce(died, seen)", "last = end", "days = last - 20200101"],
        "early = died < start + 30",
        "days = ended - 20200101",
        "months = month - 202001",
    ],
    ids=str,
)
def test_functions_and_other_definitions_do_not_hide_them(file, derive):
    with pytest.raises(Invalid, match=REFUSAL):
        snap(file, derive=derive)


@pytest.mark.parametrize(
    ("expression", "values"),
    [
        ("coalesce(died, seen) %/% 10000 - floor(start / 10000)", [1, 1, 1, 0]),
        ("start %% 100 - 1", [14, 19, 30, 0]),
        ("ifelse(start > 20201216, 5, 3) - (coalesce(died, seen) > start)", [2, 4, 4, 2]),
        ("price - 20000000", [201215, 0, -500000, 774410]),
    ],
)
def test_their_parts_their_order_and_amounts_can_be_used(file, expression, values):
    assert cells_of(snap(file, derive={"v": expression}))["v"] == values


@pytest.mark.parametrize("times", [{"time": "seen - start"}, {"time": "seen", "start": "start"}])
def test_they_are_no_times_of_a_survival_study(file, times):
    with pytest.raises(Invalid, match=REFUSAL):
        run_on_files([file] * 3, "survival", event="event", **times)


def test_with_an_epsilon_their_difference_is_missing(file):
    derive = {"days": "coalesce(died, seen) - start", "rest": "price - event"}
    cells = cells_of(snap(file, needs=RowNeeds(tuple(derive), privacy=PRIVACY), derive=derive))
    assert cells["days"] == [None] * 4
    assert cells["rest"] == ["20201214", "20000000", "19500000", "20774409"]
