"""What version 3 concludes from each turn, and its report. Functions take the place of the app."""

import math
from dataclasses import replace

import numpy as np
import pytest

from compute.flower.array_files import write_arrays
from compute.flower.hosted.configs import find_config, make_schedule, read_messages, write_messages
from compute.studies.kinds.flower import training
from compute.studies.kinds.flower.algorithm import ALGORITHM
from compute.studies.kinds.flower.report import present
from compute.studies.kinds.flower.start_from import open_earlier, replace_start
from compute.studies.reports.blocks import LinePlot
from compute.studies.result import ResultTable
from p2p_aios.errors import Invalid
from tests.compute.flower.studies import RULES, conduct, plan, site_with

START = {"w": np.zeros(2, "f4"), "b": np.zeros(1, "f4")}


def usual(site, _phase, number):
    return 10 * (site + 1), {"loss": 1 / number}


def run(reply=usual, rounds=3, rosters=None, **rules):
    settings, start = plan(START, rounds)
    site = site_with(lambda old, _: {name: it + 1 for name, it in old.items()}, reply)
    arrays, result = conduct(settings, start, [site] * 3, replace(RULES, **rules), rosters)
    return arrays, result, present(settings, result)


def test_a_whole_study_has_no_table_of_absences():
    arrays, result, report = run()
    assert arrays["w"].tolist() == [3, 3]
    assert result.tables["arrays"].rows == [["w", "float32", "(2,)"], ["b", "float32", "(1,)"]]
    assert [row[:2] + row[4:] for row in result.tables["metrics"].rows] == [
        [number, phase, 60] for number in (1, 2, 3) for phase in ("train", "evaluate")
    ]
    assert ([*result.tables], result.warnings, report.files) == (["metrics", "arrays"], [], {})


def test_absences_are_named_and_hide_the_count_of_examples():
    _, result, report = run(rounds=5, rosters=lambda n: (0, 1) if n in (1, 2, 4) else (0, 1, 2))
    trained = [row[4] for row in result.tables["metrics"].rows if row[1] == "train"]
    assert (trained, result.facts["rows"]) == ([None, None, 60, None, 60], 60)
    (table,) = (block for block in report.blocks if block.title == "Absences")
    assert table.rows == [("site-2", "3 of 5", "1 to 2, 4")]
    (table,) = (block for block in report.blocks if block.title == "Metrics")
    column = next(place for place, name in enumerate(table.head) if name.startswith("train"))
    assert [row[column].endswith("*") for row in table.rows] == [True, True, False, True, False]
    assert "lacks a site" in table.note


@pytest.mark.parametrize("rules", [{"cohort_min": 31}, {"allows_two_sites": False}], ids=str)
def test_each_roster_must_meet_the_rules(rules):
    run(**rules)
    with pytest.raises(Invalid, match="cohort_too_small"):
        run(rosters=lambda number: (0, 1) if number == 2 else (0, 1, 2), **rules)
    _, result, _ = run(rosters=lambda number: (0, 1) if number == 4 else (0, 1, 2), **rules)
    assert result.tables["metrics"].rows[-1][:2] == [3, "train"]
    assert result.warnings == ["Metrics of evaluate are hidden where too few examples gave them."]


@pytest.mark.parametrize("value", [math.nan, math.inf])
def test_only_a_last_loss_that_is_not_finite_is_no_success(value):
    def spoil(name, when):
        return lambda site, *now: (10, {name: value if (site, *now) == (1, *when) else 1.0})

    with pytest.raises(Invalid, match="update_diverged: the loss of the final weights"):
        run(spoil("eval_loss", ("evaluate", 3)))
    for name, when in (("loss", ("evaluate", 2)), ("loss", ("train", 3)), ("auc", ("evaluate", 3))):
        assert "no mean where a value was NaN" in run(spoil(name, when))[1].warnings[0]


def test_too_many_metrics_for_a_result_end_the_study_early(monkeypatch):
    monkeypatch.setattr(training, "FIGURES_MAX", 20)
    run(rounds=10)
    seen = set()
    with pytest.raises(Invalid, match="room for 20 metrics"):
        run(lambda *it: seen.add(it[2]) or usual(*it), rounds=11)
    assert seen == {1, 2}


def test_the_report_of_many_rounds_has_few_rows_and_whole_curves():
    _, result, _ = run(rounds=1)
    metrics = [(number, "train", "loss", 1 / number, 60) for number in range(1, 2001)]
    tables = {
        "metrics": replace(result.tables["metrics"], rows=metrics),
        "absences": ResultTable(("round", "site"), [(n, "north") for n in range(1, 2001, 2)]),
    }
    report = present(plan(START, 2000)[0], replace(result, tables=result.tables | tables))
    table, plot, absences, _ = report.blocks
    assert [row[0] for row in table.rows] == ["1", *map(str, range(100, 2001, 100))]
    assert isinstance(plot, LinePlot)
    assert len(plot.lines[0].points) == 2000
    assert absences.rows[0][2].endswith("21, 23, …")


@pytest.mark.parametrize("optimizer", ['{"eta": "1"}', '{"eta": 1.0}', "[]", '{"tau": NaN}'])
def test_a_site_refuses_settings_without_a_usable_optimizer(optimizer):
    with pytest.raises(Invalid, match="study_malformed"):
        ALGORITHM.needs(replace(plan(START, 1)[0], strategy="FedAdam", optimizer=optimizer))


def test_a_schedule_gives_each_config_back():
    configs = [
        None if n % 4 == 1 else {"round": 3 * n - 7, "same": [1, 1.0, True][n % 3], "blob": b"\xff"}
        for n in range(1, 30)
    ]
    configs[5] = {**configs[5], "once": [0.5]}
    schedule = read_messages(write_messages(make_schedule(configs)))
    assert repr([find_config(schedule, number) for number in range(1, 30)]) == repr(configs)
    assert schedule["round"] == {"first": -4, "step": 3}


@pytest.mark.parametrize(
    ("given", "words"),
    [
        (None, "there is no such file"),
        (b"PK\3\4 a checkpoint of PyTorch", "no safetensors file"),
        ({"w": START["w"]}, "lacks the app's 'b'"),
        ({**START, "x": np.zeros(1)}, "no array 'x'; it has 'w'"),
        ({**START, "w": np.zeros((2, 1))}, r"'w' has the shape \(2, 1\), and in the app \(2,\)"),
        ({**START, "b": np.array([np.nan])}, "'b' has infinite or NaN values"),
    ],
)
def test_unfit_start_weights_are_refused(tmp_path, given, words):
    write_arrays(tmp_path / "own", START)
    if isinstance(given, bytes):
        (tmp_path / "given").write_bytes(given)
    elif given:
        write_arrays(tmp_path / "given", given)
    with pytest.raises(Invalid, match=f"flower_start_unfit: .*{words}"):
        replace_start(tmp_path / "own", open_earlier(tmp_path / "given"))


def test_a_result_may_lack_the_arrays_that_the_app_keeps_to_itself(tmp_path):
    write_arrays(tmp_path / "own", START)
    write_arrays(tmp_path / "model.safetensors", {"b": np.ones(1, "f4")})
    (tmp_path / "metrics.csv").touch()
    assert replace_start(tmp_path / "own", open_earlier(tmp_path)) == 1
