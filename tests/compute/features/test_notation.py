"""Amounts and dates get their right values, and the same ones from every reader."""

from dataclasses import replace
from datetime import datetime, timedelta

import pyarrow as pa
import pytest

from compute.features.choices import FeatureKind, FitChoices
from compute.features.document import DecisionRule
from compute.features.encoding import (
    decode_features,
    encode_features,
    format_features,
    read_features,
)
from compute.features.notation import read_values
from compute.features.transform import inputs_of, transform, transform_labelled
from compute.planning.wishes import TaskWishes
from p2p_aios.errors import Invalid
from p2p_aios.tables.reader import load_table, read_table
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest
from tests.compute.features.samples import fit_features
from tests.releases.trained.readers import read_case

AMOUNTS = [250.5 * n - 1002 for n in range(30)]
DAYS = [datetime(2021, 1, 5) + timedelta(days=11 * n, hours=n, minutes=4) for n in range(30)]
GERMAN = str.maketrans(",.", ".,")


def dates(form):
    cells = [day.strftime(form) for day in DAYS]
    return cells, [
        (datetime.strptime(c, form) - datetime(1970, 1, 1)).total_seconds() for c in cells
    ]


def write(path, cells):
    path.write_text("c;y\n" + "".join(f"{cell};{'ab'[n % 2]}\n" for n, cell in enumerate(cells)))
    return path


COLUMNS = [
    ([f"${n:,.2f}" for n in AMOUNTS], AMOUNTS),
    ([f"{n} EUR" for n in AMOUNTS], AMOUNTS),
    ([f"{n:,.2f}\u00a0€".translate(GERMAN) for n in AMOUNTS], AMOUNTS),
    ([f"{n:,.2f}".translate(GERMAN) for n in AMOUNTS], AMOUNTS),
    ([f"({-n:,.2f})" if n < 0 else str(n) for n in AMOUNTS], AMOUNTS),
    (["<0.6", "≥ 9", *map(str, AMOUNTS), "<1"], [0.6, 9, *AMOUNTS, 1]),
    *map(dates, ("%Y%m%d", "%d %b %Y", "%d-%b-%Y", "%m/%d/%Y %I:%M %p", "%d/%m/%Y", "%B %d, %Y")),
]
each_column = pytest.mark.parametrize(("cells", "values"), COLUMNS, ids=[c[0] for c, _ in COLUMNS])


@each_column
def test_all_readers_get_the_right_values(tmp_path, cells, values):
    table = read_table(file := write(tmp_path / "t.csv", cells))
    document = fit_features(table, "y").document
    assert read_values(document.features[0], table["c"], ()).tolist() == values
    read = read_case(
        document, {"file": file, "options": {}, "questions": [{"c": c} for c in cells]}
    )
    assert read["agent"] == read["predict"]
    assert read["strict contributor"] == read["contributor"] == read["test rows"]
    alone = load_table(write(file, cells[:1]), purpose=inputs_of(document).purpose).table
    assert (transform(document, alone) == transform(document, table[:1])).all()
    file.write_bytes(format_features(document))
    assert (read_features(file), document.version) == (document, 2)


@each_column
def test_an_epsilon_loses_no_cell(tmp_path, cells, values):
    site, public = write(tmp_path / "a.csv", cells[:3] * 3), write(tmp_path / "b.csv", cells[3:])
    request, news = TrainingRequest((site,), "y", TaskWishes(epsilon=1), test=public), []
    prepared = prepare_training(request, news.append)
    (feature,) = prepared.planned.features.features
    assert read_values(feature, prepared.parts[0].table["c"], ()).tolist() == values[:3] * 3
    assert feature.notation
    assert not [told for told in news if "misread" in told.text or "is text" in told.text]


def test_three_decimals_never_become_thousands(tmp_path):
    file = write(tmp_path / "t.csv", ["1,234", "0,5"])
    document = fit_features(read_table(file), "y").document
    questions = [{"c": "1,234"}, {"c": 1.234}, {"c": "1.234"}]
    read = read_case(document, {"file": file, "options": {"decimal": ","}, "questions": questions})
    assert read["agent"] == [read["predict"][0]] * 2 + ["question_malformed"]
    assert read["strict contributor"] == read["test rows"]


@pytest.mark.parametrize(
    ("cells", "why"),
    [
        ([*(f"${n}" for n in range(29)), "5 €"], "row 30.*another currency"),
        ([f"1.{n + 100} €" for n in range(30)], "say --decimal"),
        ([*(f"${n}.50" for n in range(29)), "$1,5"], "row 30.*decimal mark"),
        ([*dates("%Y%m%d")[0][1:], "99999999"], "row 30.*no date.*--missing"),
    ],
)
def test_a_refusal_names_its_cause(cells, why):
    with pytest.raises(Invalid, match=why):
        fit_features(pa.table({"c": cells, "y": [0, 1] * 15}), "y")


def test_codes_with_an_e_are_no_amounts():
    codes = [f"E{n}" for n in range(10, 40)]
    (feature,) = fit_features(pa.table({"c": codes * 6, "y": [0, 1] * 90}), "y").document.features
    assert feature.categories == tuple(codes)


def test_money_as_a_label_and_by_choice():
    table = pa.table({"fee": ["$1,000", "$3,000"] * 15, "y": COLUMNS[0][0]})
    document = fit_features(table, "y", FitChoices(kinds={"fee": FeatureKind.NUMBER})).document
    rows, label = transform_labelled(document, table), document.label
    assert (document.features[0].center, *rows.x[:2, 0]) == ("2000", -1, 1)
    assert rows.y * float(label.scale) + float(label.center) == pytest.approx(AMOUNTS, abs=0.01)


def test_an_empty_line_of_the_only_column_gets_a_prediction(tmp_path):
    document = fit_features(pa.table({"c": [1, 2], "y": [0, 1]}), "y").document
    (file := tmp_path / "t.csv").write_text('c\n\n1\n\n2\n""\n\n')
    assert load_table(file, purpose=inputs_of(document).purpose).table["c"].to_pylist() == [
        None,
        1,
        None,
        2,
        None,
    ]


def test_only_a_document_that_needs_it_has_version_2():
    table = pa.table({"c": [1, 2, 3] * 10, "g": [*"FM"] * 15, "y": ["died", "well", "well"] * 10})
    assert fit_features(table, "y", FitChoices(groups=["g"])).document.version == 1
    for groups, positive in (([], "died"), (["g"], "well")):
        document = fit_features(table, "y", FitChoices(groups=groups, threshold=0.2)).document
        assert (document.version, document.decision) == (2, DecisionRule(positive, "0.2"))
    for change in (
        {"version": 1},
        {"decision": DecisionRule("died")},
        {"decision": DecisionRule("well", "1")},
    ):
        with pytest.raises(Invalid, match="features_malformed"):
            decode_features(encode_features(replace(document, **change)))
    for threshold in (0, 1, float("nan")):
        with pytest.raises(Invalid, match="decision_malformed"):
            fit_features(table, "y", FitChoices(threshold=threshold))
