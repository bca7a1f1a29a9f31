"""Derived columns and rehearsed mappings, from an order to its result."""

from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
import trio

from compute.sdk import sites as site_queries
from compute.sdk.studies import order_study
from compute.sdk.study_columns import fit_cohort
from compute.studies.algorithm import StudyFacts
from compute.studies.cohort import read_cohort
from compute.studies.derived.conducting import guard_label
from p2p_aios import study
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import DEFAULT_OPTIONS
from p2p_aios.types.studies import StudySite
from testnet.trials.mappings import map_files
from testnet.trials.study import _check_files
from testnet.trials.study_network import LocalSites, SiteFile
from tests.studies.local import OPEN, begin
from tests.studies.snapshots import snap


@pytest.fixture
def frames():
    random = np.random.default_rng(1)
    return [
        pd.DataFrame(
            {
                "age": random.integers(40, 85, rows),
                "sex": random.choice(["f", "m"], rows),
                "y": random.normal(size=rows),
            }
        )
        for rows in (60, 80, 100)
    ]


def write_files(folder, frames):
    files = {name: SiteFile(folder / f"{name}.csv", DEFAULT_OPTIONS, False) for name in "abc"}
    for frame, file in zip(frames, files.values(), strict=True):
        frame.to_csv(file.path, index=False)
    return files


def conduct(folder, frames, kind, derive, **options):
    order = order_study(kind, derive=derive, **options)
    files = write_files(folder, frames).values()
    sites = [snap(file.path, needs=order.needs, derive=derive).rows() for file in files]
    course = begin(order.algorithm, order.asked, len(sites), cohort=read_cohort(order.cohort))
    list(course.run_locally(sites))
    return course.result


def test_a_study_of_mapped_tables_equals_the_pooled_fit(frames):
    pooled = pd.concat(frames)
    frames[1] = frames[1].rename(columns={"age": "Alter"}).replace({"f": "m", "m": "h"})
    result = study.regress(
        dict(zip("abc", frames, strict=True)),
        "y ~ male + I(age/10)",
        derive={"male": "sex == 'm'", "label(male)": "Men's excess"},
        rename="Alter=age",
        recode={"b:sex": {"m": "f", "h": "m"}},
        quiet=True,
    )
    design = np.c_[np.ones(len(pooled)), pooled.sex == "m", pooled.age / 10]
    expected = np.linalg.lstsq(design, pooled.y, rcond=None)[0]
    np.testing.assert_allclose(result.coefficients.estimate, expected, rtol=1e-6)
    assert result.labels.to_numpy().tolist() == [["male", "Men's excess"]]
    assert result.facts["rows_incomplete"] == 0


def test_a_mapping_holds_for_its_site_and_needs_its_column(tmp_path, frames):
    files = write_files(tmp_path, frames)
    mapped = map_files(files, LocalSites((), rename="a:y=z", recode=["z:9=", "b:sex:w=f"]))
    recoded = [file.recoded for file in mapped.values()]
    assert recoded == [(("z", "9", ""),), (("sex", "w", "f"),), ()]
    with pytest.raises(Invalid, match="--rename names the column 'Alter'"):
        map_files(files, LocalSites((), rename={"Alter": "age"}))


@pytest.mark.parametrize(
    ("kind", "options"), [("regress", {"formula": "y ~ old"}), ("describe", {"columns": "old"})]
)
def test_a_threshold_does_not_hide_a_code_for_gaps(tmp_path, frames, kind, options):
    frames[2].loc[:9, "age"] = 999
    result = conduct(tmp_path, frames, kind, "old = age >= 65", accept="age", **options)
    assert any("'age' seems to have a number such as 0 or 999" in text for text in result.warnings)
    assert "'age'" not in str(result.tables)


def test_the_first_level_is_the_reference(tmp_path, frames):
    derive = "band = cut(age, c(-Inf, 60, Inf), c('young', 'old'))"
    result = conduct(tmp_path, frames, "regress", derive, formula="y ~ band")
    assert result.facts["references"] == "band = young"


def test_undefined_rows_are_told_to_the_owner_and_few_look_like_none(tmp_path, frames):
    def regress(derive):
        return conduct(tmp_path, frames, "regress", derive, formula="y ~ v")

    frames[0].loc[0, "age"] = 30
    for age in (30, 31):
        assert regress(f"v = age / (age != {age})").facts["rows_incomplete"] is None
    assert "'v' cannot be calculated" in regress("v = sqrt(age - 50)").warnings[-1]
    order = order_study("describe", derive="v = 1 / (age - 30)")
    (note,), _ = _check_files(write_files(tmp_path, frames), order)
    assert "'v' cannot be calculated in 1 of" in note


@pytest.mark.parametrize(
    ("options", "left_out", "words"),
    [({}, ["y", "twice"], "no inputs"), ({"columns": ["age", "twice"]}, [], "too good")],
)
def test_the_source_of_a_label_is_no_silent_input(options, left_out, words):
    order = order_study("train", derive=["ill = y > 0", "twice = 2 * y"], label="ill", **options)
    facts = StudyFacts((), (), OPEN, b"", 0, 0, dict.fromkeys(["age", "y", "ill", "twice"], ()))
    assert guard_label(facts, read_cohort(order.cohort).derived, order.needs, "ill") == left_out
    assert words in facts.warnings[0]


def test_a_stored_cohort_without_derived_columns_is_read_and_a_plain_name_derives_none():
    term = '{"operator":">","column":"x","values":["1"],"is_numeric":true}'
    assert read_cohort(order_study("describe", "x > 1").cohort) == read_cohort(
        f'{{"terms":[{term}]}}'
    )
    for name in ("follow-up", "time (days)", "time/days", "5-year", "time"):
        assert order_study("survival", time=name, event="dead").cohort == ""


@pytest.mark.parametrize(("header", "is_derived"), [(("Time - days",), False), ((), True)])
def test_an_order_fits_the_header_of_its_sites(monkeypatch, header, is_derived):
    async def read_sites(*_):
        tables = [SimpleNamespace(name="data", columns=header)]
        return {bytes(20): SimpleNamespace(description=SimpleNamespace(tables=tables))}

    monkeypatch.setattr(site_queries, "read_sites", read_sites)
    cohort = order_study("survival", time="time - days", event="dead").cohort
    fitted = trio.run(fit_cohort, None, cohort, [StudySite(bytes(20), "north")], "")
    assert bool(fitted) == is_derived


def test_imputation_and_linkage_are_refused_by_name(frames):
    with pytest.raises(Invalid, match="imputation is not supported"):
        study.regress(frames, "y ~ age", impute="mice")
    with pytest.raises(Invalid, match="record linkage is not supported"):
        study.train(frames, label="y", link="mrn")


@pytest.mark.parametrize(("term", "is_warned"), [("y * age", True), ("y * 2", False)])
def test_a_term_that_is_made_of_the_time_draws_a_warning(tmp_path, frames, term, is_warned):
    options = {"time": "age", "event": "sex", "event_value": "f", "adjust": "z"}
    result = conduct(tmp_path, frames, "survival", [f"z = {term}"], **options)
    assert any("follow-up begins" in warning for warning in result.warnings) == is_warned
