"""Values that are unlike those from which a model has learned."""

from dataclasses import replace
from math import inf

import pyarrow as pa
import pytest

from compute.answers.decisions import list_odd_values
from compute.export.odd_values import OddValueWarning, describe_odd_values, find_odd_values
from compute.features.document import AmountNotation, CategoryFeature, NumberFeature
from p2p_aios.types.model import ModelKind
from tests.compute.export.test_trained_model import untrained
from tests.compute.export.training import FEATURES


def only(feature):
    return replace(FEATURES, features=(feature,))


@pytest.mark.parametrize(
    ("center", "scale", "odd", "usual"),
    [
        ("4200", "800", [4.95, 4_950_000], [2700, 6300]),
        ("53.1", "9.4", [24_455, inf, -inf, 1e308], [20, 100]),
        ("0.9", "1.1", [-9], [-2.6, 0, 6.2]),
        ("224", "88", [-9, -999], [0, 603]),
        ("1200", "2100", [-9999], [-9, -999, 15_000]),
        ("0.005", "0.071", [2], [0, 1]),
    ],
)
def test_numbers(center, scale, odd, usual):
    document = only(NumberFeature("x", center, scale, True))
    (found,) = find_odd_values(document, pa.table({"x": [*odd, *usual, None]}))
    assert found.rows.nonzero()[0].tolist() == [*range(len(odd))]
    for number in (*odd, *usual):
        beside_center = find_odd_values(document, pa.table({"x": [number, float(center), None]}))
        assert len([*beside_center]) == (number in odd), "no other value is needed to notice it"


def test_a_whole_column_shows_its_unit_but_an_answer_ignores_other_questions():
    document, rows = only(NumberFeature("x", "224", "88", False)), [{"x": 5.8}] * 20
    assert describe_odd_values(document, pa.Table.from_pylist(rows))[0].startswith("20 of 20 ")
    assert list_odd_values(document, rows) == [[]] * 20


def test_a_number_means_the_same_beside_a_written_amount():
    document = only(
        NumberFeature("x", "1", "1", False, AmountNotation(decimal=",", currency="EUR"))
    )
    plain, written = list_odd_values(document, [{"x": 1.234}, {"x": "1.234,00 €"}])
    assert (plain, written) == ([], [{"feature": "x", "problem": "out_of_range"}])


@pytest.mark.parametrize(("count", "cause"), [(2, "spelled"), (256, "256 most frequent")])
def test_a_prediction_warns_with_a_count_and_a_cause(count, cause):
    document = only(CategoryFeature("x", tuple(f"c{n}" for n in range(count)), False))
    with pytest.warns(OddValueWarning) as caught:
        untrained(document, ModelKind.LINEAR, 3).predict_proba({"x": [" C1", "c1.", None, "?"]})
    unknown, missing = (str(warning.message) for warning in caught)
    assert unknown.startswith("1 of 4 values of 'x' are none of the categories")
    assert cause in unknown
    assert missing.startswith("2 of 4 values of 'x' are missing")


def test_an_empty_row_of_a_single_column_gets_its_prediction(tmp_path):
    model = untrained(only(NumberFeature("x", "1", "1", True)), ModelKind.LINEAR, 3)
    (file := tmp_path / "rows.csv").write_text("x\n1\n\n3\n")
    assert (model.predict_proba(file) == model.predict_proba({"x": [1, None, 3]})).all()
