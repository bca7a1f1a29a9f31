"""Features follow from the counts in the summary of a table."""

from datetime import datetime, timedelta

import numpy as np
import pyarrow as pa
import pytest

from compute.features.choices import FeatureKind, FitChoices
from compute.features.fit import choose_features
from compute.features.scaling import TAIL, scaling_of
from compute.features.summary import ColumnSummary, TableSummary, summarize
from p2p_aios.errors import Invalid
from tests.compute.features.samples import fit_features

USUAL = FitChoices()
CHOICES = (
    ("y", USUAL),
    ("y", FitChoices(groups=("sex", "age:30,50"), missing=("-9",))),
    ("y", FitChoices(threshold=0.3, kinds={"age": FeatureKind.CATEGORY})),
    ("fee", FitChoices(category_rows_min=2)),
    ("weight", FitChoices(person="who", groups=("sex",))),
)


def random_table(random):
    count = int(random.integers(150, 500))

    def drawn(values):
        """Some values are rare, and half of the columns have gaps."""
        places = (len(values) * random.random(count) ** 2).astype(int)
        is_gap = random.random(count) < random.choice([0, 0.02])
        return pa.array(values).take(pa.array(places, mask=is_gap))

    days = [datetime(2020, 1, 1) + timedelta(hours=int(n)) for n in random.integers(0, 20_000, 40)]
    columns = {
        "y": ["no", "yes", "Yes."],
        "sex": ["F", "M", "f"],
        "age": [*range(18, 80), -9],
        "weight": [*random.lognormal(0, 3, 300), np.nan, np.inf],
        "fee": [f"${n:,.2f}" for n in random.uniform(0, 5000, 60)],
        "town": [spell("t" + "o" * n) for n in range(40) for spell in (str, str.upper)],
        "zip": ["01067", "10115", "NA"],
        "seen": days,
        "paid": [day.strftime("%d/%m/%Y") for day in days],
        "sent": [int(day.strftime("%Y%m%d")) for day in days],
        "note": [f"call {n} about it" for n in range(2000)],
        "file": [f"P-{n:04}" for n in range(50)],
        "same": [True],
        "list": [[1], [2, 3]],
    }
    who = random.integers(0, count // 3, count)
    return pa.table({"who": who} | {name: drawn(values) for name, values in columns.items()})


def count_values(table):
    """A summary without clues."""
    columns = []
    for name in table.column_names:
        values, rows = table[name].value_counts().flatten()
        columns.append(ColumnSummary(name, pa.chunked_array([values]), rows.to_numpy()))
    return TableSummary(tuple(columns))


def site(cells):
    rows = range(len(cells))
    return pa.table({"y": [n % 2 for n in rows], "sex": [n // 4 % 2 for n in rows], "c": cells})


@pytest.mark.parametrize("seed", range(30))
def test_any_order_of_rows_gives_the_same_features(seed):
    random, (label, choices) = np.random.default_rng(seed), CHOICES[seed % len(CHOICES)]
    table = random_table(random)
    shuffled = table.take(random.permutation(len(table)))
    assert fit_features(shuffled, label, choices) == fit_features(table, label, choices)


@pytest.mark.parametrize("size", [1, 255])
def test_any_order_of_rows_gives_the_same_array(size, monkeypatch):
    monkeypatch.setattr("compute.features.arrays.MEASURED_CELLS_MAX", 1000)
    random = np.random.default_rng(size)
    pixels = {f"column_{n + 1}": size * random.random(100) for n in range(32)}
    table = pa.table(pixels | {"y": [0, 1] * 50})
    assert fit_features(table.take(random.permutation(100)), "y") == fit_features(table, "y")


@pytest.mark.parametrize("seed", range(10))
def test_counts_give_the_scale_of_their_rows(seed):
    random = np.random.default_rng(seed)
    numbers, rows = random.lognormal(0, 2, 300), random.integers(1, 5, 300)
    cells = numbers.repeat(rows)
    cells = cells.clip(*np.quantile(cells, [TAIL, 1 - TAIL], method="nearest"))
    center, scale = map(float, scaling_of(numbers, rows))
    assert scale == float(f"{cells.std():.1e}")
    assert center == pytest.approx(cells.mean(), abs=scale / 20)


def test_a_histogram_is_enough():
    def column(name, values):
        return ColumnSummary(name, pa.chunked_array([values]), np.array([10**9, 10**9]))

    summary = TableSummary((column("y", ["a", "b"]), column("age", [25, 75])))
    (age,) = choose_features(summary, "y", USUAL).document.features
    assert (age.center, age.scale) == ("50", "25")


@pytest.mark.parametrize("repeats", [1, 4])
def test_a_clue_of_rows_shows_an_identifier(repeats):
    table = site([n // repeats for n in range(200)])
    assert "an identifier" in fit_features(table, "y").left_out["c"]
    assert not choose_features(count_values(table), "y", USUAL).left_out


def test_only_the_summary_of_one_table_names_a_row():
    table = site([*map(str, range(30))] * 2 + ["3O"])
    with pytest.raises(Invalid, match="row 61, column 'c': this is no number"):
        fit_features(table, "y")
    with pytest.raises(Invalid, match="cell_unfit: column 'c': this is no number"):
        choose_features(count_values(table), "y", USUAL)


@pytest.mark.parametrize("kind", [np.float32, np.float64])
def test_measurements_are_not_copied_and_give_the_features_of_their_counts(kind):
    cells = np.random.default_rng(0).lognormal(size=3000).round(3).astype(kind)
    table = site(pa.array(cells, mask=cells > 9))
    (column,) = summarize(table).require(["c"])
    assert column.values.chunk(0).buffers()[1].address == cells.ctypes.data
    assert column.rows.strides == (0,)
    counted = count_values(table)
    assert len(counted.require(["c"])[0].values) < len(cells)
    as_category = FitChoices(kinds={"c": FeatureKind.CATEGORY})
    for wish in (("y", USUAL), ("c", USUAL), ("y", as_category)):
        assert fit_features(table, *wish) == choose_features(counted, *wish)
