"""A study acts on what its checks find: it uses the column of persons, or names the way on."""

import json
from decimal import Decimal

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf
from statsmodels.stats.proportion import proportion_confint

from compute.contributor.studies.api import check_table
from compute.contributor.studies.asking import _say_question
from compute.sdk.studies import _draft, order_study
from compute.studies.cohort import Cohort, read_cohort
from compute.studies.quality.accepting import refuse_columns
from compute.studies.quality.intervals import widen_intervals
from compute.studies.registry import find_kind
from compute.studies.result import ResultTable, StudyResult
from compute.studies.sealing import REASON_BYTES
from compute.studies.training.doubts import NO_BETTER
from compute.studies.wording import describe_request
from p2p_aios import study
from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.studies import StudySite
from testnet.trials.checks import run_checks
from testnet.trials.persons import name_person
from tests.studies.local import begin, frame_of, rows_of, run
from tests.studies.snapshots import run_on_files
from tests.studies.test_data_checks import MISTAKES, OPTIONS, WILLING, spoilt, warnings_of

ANALYSES = [kind for kind in OPTIONS if kind != "describe"]
SCHEMA = {"ill": [0, 1], "days": {"min": 0, "max": 3000}, "sex": ["female", "male"]}


def visits(site, persons=30):
    """Each person has ten visits. The drug has no effect, and `ill` is a coin toss."""
    random, person = np.random.default_rng(site), np.arange(persons).repeat(10)
    traits = random.normal(size=(persons, 4))[person] + random.normal(0, 0.03, (len(person), 4))
    return pd.DataFrame(traits.round(3), columns=[*"wxyz"]).assign(
        patient_id=person + 1000 * site,
        arm=person % 2,
        sbp=(130 + random.normal(0, 10, persons)[person] + random.normal(0, 2, len(person))),
        ill=random.integers(2, size=persons)[person],
    )


def write_files(folder, frames):
    paths = [folder / f"{name}.csv" for name in "abc"]
    for path, frame in zip(paths, frames, strict=True):
        frame.to_csv(path, index=False)
    return paths


@pytest.mark.parametrize("kind", ANALYSES)
def test_one_refusal_names_all_findings_and_each_must_be_accepted(kind, tmp_path):
    frames = spoilt("bmi", "days")
    frames[2]["mrn"] = frames[2].index // 2
    with pytest.raises(Invalid, match=r"sites_differ.*--accept bmi,days\..*--accept repeated-ids"):
        warnings_of(kind, frames, tmp_path)
    with pytest.raises(Invalid, match=r"sites_differ.*other units.*--accept days\.$"):
        warnings_of(kind, frames, tmp_path, accept=("BMI", "repeated-ids"))
    with pytest.raises(Invalid, match=r"persons_repeated.*--person.*--accept repeated-ids"):
        warnings_of(kind, frames, tmp_path, accept=("*",))


@pytest.mark.parametrize("kind", ["regress", "train", "fedavg"])
def test_a_refusal_comes_before_the_fit(kind):
    order, asked = order_study(kind, **OPTIONS[kind]), []
    sites = [rows_of(frame, order.needs) for frame in spoilt("bmi")]
    course = begin(order.algorithm, order.asked, 3, WILLING, cohort=Cohort())
    with pytest.raises(Invalid, match="sites_differ"):
        asked.extend(course.run_locally(sites))
    assert course.outcome is None
    accepting = read_cohort(order_study(kind, accept="bmi", **OPTIONS[kind]).cohort)
    whole = begin(order.algorithm, order.asked, 3, WILLING, cohort=accepting).run_locally(sites)
    assert len(asked) + 1 < len([*whole])


def test_a_label_that_is_much_larger_at_a_site_is_refused(tmp_path):
    with pytest.raises(Invalid, match=r"sites_differ.*the label 'days' is much.*--accept days"):
        warnings_of("train", spoilt("days"), tmp_path, label="days")


def test_version_4_only_warns(tmp_path):
    frames = [frame.assign(mrn=frame.index // 2) for frame in spoilt(*MISTAKES)]
    assert "repeats" in warnings_of("regress", frames, tmp_path, version=4)[-1]


def test_a_description_refuses_only_tests_of_repeated_persons(tmp_path):
    frames = [frame.assign(mrn=frame.index // 2) for frame in spoilt("bmi")]
    assert len(warnings_of("describe", frames, tmp_path, by="sex", columns=["bmi"])) == 2
    with pytest.raises(Invalid, match=r"persons_repeated.*wrong\. Choose one row"):
        warnings_of("describe", frames, tmp_path, by="sex", columns=["bmi"], tests=True)


@pytest.mark.parametrize(
    ("typed", "plain", "words"),
    [
        (lambda n: pd.to_timedelta(n, unit="s"), lambda n: 1.5 * n, "has plain numbers"),
        (
            lambda n: pd.to_datetime(n, unit="h", utc=True),
            lambda n: pd.to_datetime(n, unit="h"),
            "has no time zone",
        ),
    ],
)
def test_a_unit_or_zone_that_a_site_lacks_is_refused(tmp_path, typed, plain, words):
    paths = [tmp_path / f"{name}.parquet" for name in "abc"]
    for path, frame, convert in zip(paths, spoilt(), (typed, typed, plain), strict=True):
        frame.assign(days=convert(frame.days)).to_parquet(path)
    with pytest.raises(Invalid, match=f"sites_differ: At 'site-2', column 'days' {words}"):
        run_on_files(paths, "train", label="ill", model="linear")
    assert run_on_files(paths, "train", label="ill", model="linear", accept="days").documents


def test_a_training_refuses_words_where_other_sites_have_numbers(tmp_path):
    frames = spoilt()
    frames[1]["bmi"] = np.where(frames[1].bmi > 27, "high", "low")
    with pytest.raises(Invalid, match=r"At 'site-1', column 'bmi' has another type.*--accept bmi"):
        warnings_of("train", frames, tmp_path)


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("regress", {"formula": "ill ~ x"}),
        ("survival", {"time": "sbp", "event": "ill"}),
        ("train", {"label": "ill", "columns": ["x"], "model": "linear"}),
    ],
)
def test_a_site_does_not_drop_out_unasked(tmp_path, kind, options):
    frames = [visits(site).drop(columns="patient_id").assign(sex="f") for site in range(3)]
    files = write_files(tmp_path, [*frames[:2], frames[2].assign(sex="female")])
    with pytest.raises(Invalid, match=r"sites_differ: Only 2 of the 3.*--accept empty-sites"):
        run_on_files(files, kind, where="sex == 'f'", accept="*", **options)
    result = run_on_files(files, kind, where="sex == 'f'", accept="empty-sites", **options)
    assert (result.facts["rows"], result.facts["empty_sites"]) == (600, 1)
    assert run_on_files(files, "describe", where="sex == 'f'").facts["empty_sites"] == 1
    files = write_files(tmp_path, [*frames[:2], frames[2].assign(ill=None)])
    with pytest.raises(Invalid, match=r"'ill' has no values at 'site-2'.*--accept empty-sites"):
        run_on_files(files, kind, **options)


def test_the_way_on_fits_into_a_sealed_reason():
    for count in 1, 500:
        fault = refuse_columns([f"größe, {n}" for n in range(count)], ["ü" * 2000], "Also this.")
        assert len(f"[all sites] {fault.code} {fault.message}".encode()) <= REASON_BYTES
        way = "--accept '\"größe, 0\"'" if count == 1 else "500 columns in --accept"
        assert way in fault.message
        assert fault.message.endswith("Also this.")


def test_the_owner_of_a_site_reads_what_is_accepted():
    order = order_study("regress", formula="y ~ x", accept=["x", "repeated-ids"])
    spec = _draft(order, [StudySite(bytes(20), "any")] * 2, 1, 0)
    assert "find in: repeated-ids, x" in _say_question("", describe_request(spec))
    for wrong in 1, [""], [1], ["x" * 100 + str(n) for n in range(100)]:
        with pytest.raises(Invalid, match="study_malformed"):
            order_study("regress", formula="y ~ x", accept=wrong)


def test_own_files_get_errors_by_person():
    frames = [visits(site) for site in range(3)]
    pooled = pd.concat(frames)
    clustered = {"groups": pooled.patient_id}
    fit = smf.ols("sbp ~ arm", pooled).fit(cov_type="cluster", cov_kwds=clustered)
    result = study.regress(frames, "sbp ~ arm", quiet=True)
    assert result.facts["persons"] == 90
    assert result.coefficients.std_error[1] == pytest.approx(fit.bse["arm"], rel=2e-3)


def test_own_files_hold_whole_persons_back():
    frames = [visits(site).drop(columns="sbp") for site in range(3)]
    with pytest.warns(UserWarning, match="not clearly better"):
        model = study.train(frames, label="ill", rounds=8, quiet=True)
    assert model.result.metrics.set_index("metric").estimate["auc"] < 0.75


@pytest.mark.parametrize(
    ("change", "options", "person"),
    [
        (lambda frame: frame, {}, "patient_id"),
        (lambda frame: frame, {"where": "ill == 1"}, "patient_id"),
        (lambda frame: frame, {"accept": "repeated-ids"}, None),
        (lambda frame: frame, {"formula": "sbp ~ arm + (1 | site)"}, None),
        (lambda frame: frame, {"formula": "sbp ~ patient_id"}, None),
        (lambda frame: frame.assign(mrn=frame.index // 2), {}, None),
        (lambda frame: frame.drop(columns="patient_id"), {}, None),
        (lambda frame: frame.assign(patient_id=frame.patient_id.mask(frame.index < 1)), {}, None),
    ],
)
def test_only_one_clear_identifier_becomes_the_person(tmp_path, change, options, person):
    order = order_study("regress", **{"formula": "sbp ~ arm"} | options)
    identifiers = {
        path.stem: check_table(path, TableOptions(), order.needs, read_cohort(order.cohort))[2]
        for path in write_files(tmp_path, [visits(0), visits(1), change(visits(2))])
    }
    named = name_person(order, identifiers, 3)
    assert (named.asked.person, named.cohort) == (person, order.cohort)


def test_the_command_refuses_grams_until_they_are_accepted(tmp_path, capsys):
    frames = spoilt()
    frames[2]["bmi"] *= 1000
    line = ["study", "regress", *map(str, write_files(tmp_path, frames)), "--formula", "days ~ bmi"]
    line += ["-o", str(out := tmp_path / "out")]
    assert main(line) == 1
    assert "give --accept bmi." in " ".join(capsys.readouterr().err.split())
    assert not out.exists()
    assert main([*line, "--accept", "bmi,sex", "--save-key", str(tmp_path / "key")]) == 0
    assert "waived checks, with --accept bmi, sex." in (out / "report.html").read_text()
    assert "other units" in json.loads((out / "result.json").read_text())["warnings"][0]
    assert study.verify(out, key_file=tmp_path / "key").steps


def test_an_epsilon_is_not_taken_for_that_of_a_person():
    options = {"label": "ill", "epsilon": 1, "schema": SCHEMA, "person": "mrn"}
    with pytest.raises(Invalid, match=r"persons_repeated.*one row.*--accept repeated-ids"):
        order_study("train-private", **options)
    assert order_study("train-private", accept="repeated-ids", **options).asked.person == "mrn"


@pytest.mark.parametrize(
    ("frames", "accept"),
    [
        (spoilt("days"), "days"),
        (spoilt("sex"), "sex"),
        ([frame.assign(mrn=frame.index // 2) for frame in spoilt()], "repeated-ids"),
    ],
)
def test_a_private_training_of_own_files_refuses_the_same(tmp_path, frames, accept):
    files = {path.stem: (path, TableOptions()) for path in write_files(tmp_path, frames)}
    options, notes = {"label": "ill", "epsilon": 1, "schema": SCHEMA}, []
    with pytest.raises(Invalid, match=f"--accept {accept}"):
        run_checks(order_study("train-private", **options), files, tmp_path, notes.append)
    order = order_study("train-private", accept=accept, **options)
    run_checks(order, files, tmp_path, notes.append)
    assert notes


@pytest.mark.parametrize(
    "options", [{"label": "ill"}, {"label": "sbp"}, {"label": "ill", "model": "mlp", "rounds": 1}]
)
def test_copies_of_each_row_make_no_interval_narrower(options):
    """The model learns the same from ten copies, so the persons alone give the right intervals."""
    kind = "fedavg" if "rounds" in options else "train"
    order = order_study(
        kind, **{"model": "linear", "columns": "w", "person": "patient_id"} | options
    )
    once = [visits(site, 100)[::10] for site in range(3)]
    single, copied = (
        run(order.algorithm, order.asked, frames, rules=WILLING)
        for frames in (once, [pd.concat([frame] * 10) for frame in once])
    )
    assert ("design_effect" in single.facts, copied.facts["design_effect"]) == (False, 10)
    assert NO_BETTER in copied.warnings
    right, widened = (frame_of(it, "metrics").set_index("metric") for it in (single, copied))
    main = ["auc", "accuracy"] if options["label"] == "ill" else ["rmse", "mae"]
    widths = [(it.conf_high - it.conf_low)[main].tolist() for it in (right, widened)]
    assert widths[1] == pytest.approx(widths[0], rel=0.15)
    report = find_kind(kind).load("report").present(order.asked, copied)
    assert "design effect of 10" in report.methods


@pytest.mark.parametrize("hits", [0, 3, 17, 20])
def test_a_widened_share_is_wilsons_for_fewer_rows(hits):
    row = (hits / 20, *proportion_confint(10 * hits, 200, method="wilson"))
    table = ResultTable(("observed", "conf_low", "conf_high"), [row, (0.5, None, None)])
    wide, hidden = widen_intervals(StudyResult({"any": table}), Decimal(10)).tables["any"].rows
    assert wide[1:] == pytest.approx(proportion_confint(hits, 20, method="wilson"), abs=1e-5)
    assert hidden == (0.5, None, None)
