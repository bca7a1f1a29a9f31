"""Other spellings, stray cells and the types of pandas must not change a result silently."""

import uuid
from types import SimpleNamespace

import pandas as pd
import pytest

from compute.sdk.studies import order_study
from compute.studies.folder import _summary
from compute.studies.kinds.describe import algorithm as describe
from compute.studies.kinds.regress import algorithm as regress
from compute.studies.kinds.survival import algorithm as survival
from compute.studies.kinds.survival.report import present
from p2p_aios.errors import Invalid
from p2p_aios.study import _ignored_categories
from p2p_aios.tables import lines
from p2p_aios.tables.options import DEFAULT_OPTIONS
from testnet.trials.study import _as_file, _check_files
from tests.studies import local
from tests.studies.snapshots import cells_of, snap
from tests.studies.superseded import superseded

SITE = pd.DataFrame({"t": range(1, 41), "e": 1, "g": ["yes", "no"] * 20})


def test_where_ignores_case_and_blanks_unless_the_column_is_kept_as_text(tmp_path):
    (path := tmp_path / "a.csv").write_text("n,g\n1,Não sei\n2,NÃO  SEI\n3,sim\n4,\n")
    assert cells_of(snap(path, "g == 'não Sei'"))["n"] == [1, 2]
    assert cells_of(snap(path, "g != 'não Sei'"))["n"] == [3]
    assert cells_of(snap(path, "g == 'Não sei'", text=("g",)))["n"] == [1]


def test_sites_without_rows_are_counted_but_not_named():
    result = local.run(regress.ALGORITHM, regress.ALGORITHM.make("t ~ g"), [SITE, SITE[:0], SITE])
    (warning,) = result.warnings
    assert warning.startswith("Only 2 of the 3 sites")
    assert "site-1" not in warning
    agreement = SimpleNamespace(spec=SimpleNamespace(sites="abc", cohort="", table="", purpose=""))
    assert _summary(SimpleNamespace(agreement=agreement), result) == "80 rows at 2 of 3 sites."


@pytest.mark.parametrize(
    ("module", "options"),
    [
        (describe, {"by": "g"}),
        (regress, {"formula": "t ~ g"}),
        (survival, {"time": "t", "event": "e", "by": "g"}),
    ],
)
def test_levels_that_differ_only_in_case_get_one_warning(module, options):
    sites = [SITE, SITE, SITE.assign(g=SITE.g.str.title())]
    result = local.run(module.ALGORITHM, module.ALGORITHM.make(**options), sites)
    assert sum("'g', values that differ only in case" in text for text in result.warnings) == 1


def test_the_median_of_version_1_does_not_read_as_a_confidence_interval():
    first = superseded("survival", 1)
    settings = first.make("t", "e")
    groups = present(settings, local.run(first, settings, [SITE] * 3)).blocks[0]
    assert groups.rows[0][-1].startswith("between")
    assert "no confidence interval" in groups.note


@pytest.mark.parametrize(
    "cells",
    [
        pd.cut([40, 55, 99], [0, 50, 60]),
        pd.arrays.IntervalArray.from_tuples([(0, 1), (1, 2), None]),
        pd.PeriodIndex(["2024Q1", "2024Q2", None], freq="Q"),
        pd.Categorical(pd.PeriodIndex(["2024Q1", "2024Q2", None], freq="Q")),
        pd.Categorical([1, "a", None]),
        [3, "a", None],
        [{}, {}, None],
        [(1, 2), (3,), None],
        [uuid.UUID(int=1), uuid.UUID(int=2), None],
    ],
)
def test_objects_in_a_data_frame_become_text(cells, tmp_path):
    file = _as_file(pd.DataFrame({"x": cells}), DEFAULT_OPTIONS, tmp_path / "a.parquet")
    assert cells_of(snap(file.path))["x"] == [*map(str, cells[:2]), None]


def test_a_categorical_whose_order_is_ignored_gets_a_warning():
    tables = [SITE.assign(g=pd.Categorical(SITE.g, ["yes", "no"]), e=pd.Categorical(SITE.e)), "a"]

    def warnings(formula, references):
        return _ignored_categories(tables, order_study("regress", formula=formula), references)

    assert "C(g, Treatment('yes'))" in warnings("t ~ g", "g = no")[0]
    assert "C(e, Treatment('1'))" in warnings("t ~ e", "")[0]
    assert not warnings("t ~ C(e) + C(g, Treatment('no'))", "e = 1, g = no")


def test_only_the_owner_learns_the_line_of_a_stray_cell(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(lines, "FIRST_BYTES", 64)
    frame = SITE.assign(t=[*range(35), " >89", *range(4)])
    frame.to_csv(path := tmp_path / "a.csv", index=False)
    with pytest.raises(Invalid) as refusal:
        snap(path, "t > 5")
    assert "line 37" in caplog.text
    assert ">89" not in caplog.text
    assert "37" not in refusal.value.message
    for table, place in ((path, "a.csv, line 37"), (frame, "'a', row 36")):
        files = {"a": _as_file(table, DEFAULT_OPTIONS, tmp_path / "a.parquet")}
        assert place in _check_files(files, order_study("regress", formula="e ~ t"))[0][0]
        with pytest.raises(Invalid, match=place):
            _check_files(files, order_study("describe", "t > 5"))
