"""Every exact study finds sites that disagree, and persons with several rows."""

from dataclasses import dataclass, replace

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from compute.contributor.studies.api import check_table
from compute.sdk.studies import order_study
from compute.studies.algorithm import VECTOR_BYTES_MAX, Algorithm, DataChecks
from compute.studies.cohort import Cohort, parse_where
from compute.studies.quality.checking import COLUMNS_MAX
from compute.studies.quality.differences import PollColumns
from compute.studies.quality.tallies import tally_columns
from compute.studies.registry import find_algorithm, find_kind
from compute.studies.result import StudyResult
from compute.studies.ring import layout_bytes
from compute.studies.rows import RepeatedIdentifier, RowNeeds, SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.training.own_rows import OneChunk
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.studies import StudyKind
from testnet.trials.checks import run_checks
from tests.studies import test_score
from tests.studies.local import OPEN, begin, rows_of, run, trace
from tests.studies.snapshots import snap
from tests.studies.superseded import superseded
from tests.studies.test_false_alarms import find_odd
from tests.studies.test_tags import NoSettings

WILLING = replace(OPEN, allows_averaging=True)
CLOSED = DisclosureRules()
OPTIONS = {
    "describe": {},
    "regress": {"formula": "days ~ sex + bmi + ill"},
    "survival": {"time": "days", "event": "ill", "event_value": 1, "adjust": "sex + bmi"},
    "train": {"label": "ill", "model": "linear"},
    "fedavg": {"label": "ill", "model": "mlp", "rounds": 1},
}
MISTAKES = {
    "sex": (lambda frame: frame.sex.str[0].str.upper(), "other codes"),
    "ill": (lambda frame: frame.ill + 1, "other codes"),
    "bmi": (lambda frame: frame.bmi.mask(frame.index < 6, 999), "a number such as 0 or 999"),
    "days": (lambda frame: frame.days / 30.4, "other units"),
}


def patients(seed, count=60):
    random = np.random.RandomState(seed)
    return pd.DataFrame(
        {
            "sex": random.choice(["female", "male"], count),
            "ill": random.choice(2, count),
            "bmi": random.normal(27, 4, count).round(1),
            "days": random.exponential(400, count).round() + 1,
        }
    )


def spoilt(*columns):
    return [patients(0), patients(1).assign(**{c: MISTAKES[c][0] for c in columns}), patients(2)]


def newest(kind):
    return find_algorithm(find_kind(kind).versions[-1])


def warnings_of(kind, frames, folder, rules=WILLING, version=None, accept=(), **options):
    """Those of the checks, through files and snapshots."""
    algorithm = superseded(kind, version) if version else newest(kind)
    settings, sites = algorithm.make(**OPTIONS[kind] | options), []
    for site, frame in enumerate(frames):
        frame.to_csv(path := folder / f"{site}.csv", index=False)
        sites.append(snap(path, needs=algorithm.needs(settings)).rows())
    course = begin(algorithm, settings, len(frames), rules, cohort=Cohort(accepted=accept))
    list(course.run_locally(sites))
    return [text for text in course.result.warnings if text.startswith("At ")]


@pytest.mark.parametrize("kind", OPTIONS)
def test_each_kind_names_the_odd_site_and_the_repeated_identifier(kind, tmp_path):
    frames = spoilt(*MISTAKES)
    frames[2]["PatientID"] = frames[2].index // 2
    warnings = warnings_of(kind, frames, tmp_path, accept=(*MISTAKES, "repeated-ids"))
    for column, (_, difference) in MISTAKES.items():
        (text,) = (text for text in warnings if f"'{column}'" in text)
        assert text.startswith("At 'site-1', ")
        assert difference in text
    (text,) = (text for text in warnings if text.startswith("At 'site-2', ") and "repeats" in text)
    assert ("the identifier 'PatientID'" in text) == (kind not in ("regress", "survival"))
    assert ("--person" in text) == (kind != "describe")


def test_a_validation_compares_the_inputs_of_its_model():
    first, *others = test_score.sites_of(test_score.people(300))
    settings, attachment = test_score.request_for(test_score.line())
    frames = [first.assign(x=first.x * 30, g=first.g + "x"), *others]
    with pytest.raises(Invalid, match=r"sites_differ.*--accept x"):
        run(test_score.ALGORITHM, settings, frames, attachment=attachment, cohort=Cohort())
    result = run(test_score.ALGORITHM, settings, frames, attachment=attachment)
    (text,) = (text for text in result.warnings if text.startswith("At "))
    assert text.startswith("At 'site-0', column 'x' seems to have other units")


def test_what_a_training_leaves_out_or_handles_draws_no_warning(tmp_path):
    frames = [
        frame.assign(mrn=frame.index // 2 + 1000**site, visit_id=frame.index + 1000**site)
        for site, frame in enumerate(spoilt("days"))
    ]
    assert not warnings_of("train", frames, tmp_path, person="mrn", ignore=["days"])


def test_version_1_checks_nothing(tmp_path):
    frames = [frame.assign(mrn=frame.index // 2) for frame in spoilt(*MISTAKES)]
    assert not warnings_of("regress", frames, tmp_path, version=1)


def test_an_error_tells_the_difference_behind_it(tmp_path):
    logistic = {"formula": "ill ~ bmi", "family": "logistic", "accept": ("ill",)}
    with pytest.raises(Invalid, match=r"two values.*At 'site-1', column 'ill' .* other codes"):
        warnings_of("regress", spoilt("ill"), tmp_path, **logistic)
    with pytest.raises(Invalid, match=r"rows of one site.*At 'site-1', column 'sex' .* codes"):
        warnings_of("regress", spoilt("sex"), tmp_path, CLOSED, accept=("sex",))


def test_no_check_follows_a_refusal_for_lack_of_consent():
    algorithm = newest("fedavg")
    settings = algorithm.make("ill", columns=["bmi"])
    sites = [rows_of(frame, algorithm.needs(settings)) for frame in spoilt("bmi")]
    with pytest.raises(Invalid, match=r"\(--allow-averaging\)$"):
        next(begin(algorithm, settings, 3).run_locally(sites))


def test_small_counts_draw_no_warning_and_repeats_name_no_site_without_consent(tmp_path):
    frames = spoilt()
    frames[1].loc[:1, "bmi"] = 999
    frames[2]["mrn"] = frames[2].index % 58
    assert not warnings_of("describe", frames, tmp_path, CLOSED, columns=["bmi"])
    frames[2]["mrn"] %= 57
    (text,) = warnings_of("describe", frames, tmp_path, CLOSED, columns=["bmi"])
    assert text.startswith("At one site or more, an identifier of persons repeats;")


def test_the_totals_show_neither_an_unused_identifier_nor_its_site():
    algorithm = newest("regress")
    settings, states = algorithm.make("days ~ bmi"), set()
    for site, name in enumerate(["mrn", "hiv_patient_id"]):
        sites = [rows_of(frame, algorithm.needs(settings)) for frame in spoilt()]
        sites[site] = replace(sites[site], repeated=RepeatedIdentifier(name, 9 + site))
        course = begin(algorithm, settings, 3, CLOSED)
        list(course.run_locally(sites))
        assert "repeats" in course.result.warnings[0]
        states.add(course.state)
    assert len(states) == 1


@pytest.mark.parametrize("kind", ["regress", "train"])
def test_reports_show_no_bound_as_if_it_were_the_count_of_incomplete_rows(kind):
    algorithm, frames = newest(kind), spoilt()
    frames[0]["ill"] = frames[0].ill.mask(frames[0].index == 0)
    result = run(algorithm, settings := algorithm.make(**OPTIONS[kind]), frames)
    assert result.facts["rows_incomplete_below"] == 3
    shown = repr(find_kind(kind).load("report").present(settings, result))
    assert "incomplete below" not in shown
    assert ("missing values', 'fewer than 3'" in shown) == (kind == "regress")


def test_a_request_tells_of_the_flag_for_leverage():
    algorithm = newest("survival")
    said = algorithm.discloses(algorithm.make(**OPTIONS["survival"]), CLOSED)
    assert "how many sites have such a row" in said


def test_a_rare_level_gets_no_vote():
    poll, frame = PollColumns(("sex",), 3, 3, DataChecks()), patients(0)
    frames = (frame.assign(sex=frame.sex.mask(frame.index < 2, rare)) for rare in "xy")
    first, second = (poll.measure(rows_of(frame, RowNeeds(None))) for frame in frames)
    assert first == second == poll.measure(rows_of(frame[2:], RowNeeds(None)))
    assert any(first)


@pytest.mark.parametrize("classes", [("a", "a", "bc"), ("ab", "cd", "ef"), ("ab", "ab", "c")])
def test_sites_may_have_classes_of_their_own(classes):
    assert not find_odd([pd.DataFrame({"label": [*own] * 30}) for own in classes])


@pytest.mark.parametrize("codes", [[888], [-8], [88], [998, 999], [77, 99], [-8, -9], [7777, 9999]])
def test_codes_for_a_refusal_are_found_and_hide_no_other_code(codes):
    frames = spoilt()
    frames[1].loc[:5, "bmi"] = np.resize(codes, 6)
    assert find_odd(frames) == [(1, "bmi", "missing_code")]


def test_describe_tells_each_difference_once_and_with_advice(tmp_path):
    frames = [frame.assign(form=None, instance=None) for frame in spoilt("bmi")]
    frames[2] = frames[2].assign(sex=frames[2].ill).drop(columns="days")
    warnings = warnings_of("describe", frames, tmp_path)
    assert len(warnings) == 4
    for words in ("'form', 'instance' has no", "--rename", "value labels", "in another column"):
        assert words in " ".join(warnings)


@pytest.mark.parametrize("value", [None, 1])
def test_an_unclear_event_lists_the_common_values(value, tmp_path):
    frames = [frame.assign(ill=frame.ill.map({0: "NED", 1: "DOD"})) for frame in spoilt()]
    frames[0].loc[0, "ill"] = "secret"
    with pytest.raises(Invalid, match=r"--event-value.*; its common values are 'DOD', 'NED'$"):
        warnings_of("survival", frames, tmp_path, event_value=value)


@pytest.mark.parametrize("tail", [[6, 7], [6], [7, 11]])
def test_nine_pregnancies_are_no_missing_code(tail):
    usual = np.repeat([1, 2, 3, 4, 5], [60, 40, 20, 10, 4])
    assert not find_odd([pd.DataFrame({"n": n}) for n in ([*usual, *tail, 9, 9, 9], *[usual] * 3)])


def test_999_is_found_even_if_all_sites_have_it():
    frames = [frame.assign(bmi=MISTAKES["bmi"][0]) for frame in spoilt()]
    assert find_odd(frames) == [(site, "bmi", "missing_code") for site in range(3)]


def test_the_votes_of_64_sites_fit_their_places_and_a_message():
    odd = find_odd([*[patients(0)] * 63, spoilt(*MISTAKES)[1]])
    assert [found[:2] for found in odd] == [(63, column) for column in MISTAKES]
    widest = PollColumns(("x",) * COLUMNS_MAX, 64, 3, DataChecks())
    assert layout_bytes(widest.layout) < VECTOR_BYTES_MAX / 3


def test_cells_of_any_type_can_be_tallied():
    cells = {"flag": [True, None, False], "word": ["TRUE", "?", "0.0"], "huge": [1e308, np.inf, 7]}
    cells |= {"list": [[1], [], None], "bytes": [b"\xff"] * 3, "nothing": [None] * 3}
    rows = SiteRows(OneChunk(pa.table(cells)), {}, 3, 0)
    tallies = tally_columns(rows, (*cells, "absent"), DataChecks(missing=("?", "7")))
    assert [tally.count for tally in tallies] == [2, 2, 1, 0, 0, 0, 0]
    assert tallies[0].levels == tallies[1].levels == {"0": 1, "1": 1}


@dataclass(frozen=True)
class Padding:
    layout: tuple

    def measure(self, _rows):
        return [1]


def test_the_checks_wait_for_steps_with_room_and_add_none():
    def conduct(_settings, _study):
        for size in 5000, 1, 5000, 1:
            assert (yield Padding(((1, 8 * size),))) == [3]
        return StudyResult({})

    algorithm = Algorithm(
        StudyKind("toy", 2), NoSettings, None, lambda _: RowNeeds(("bmi",)), conduct, 4
    )
    algorithm = replace(algorithm, vector_bytes_max=5000, checks=lambda _: DataChecks())
    course, steps = trace(algorithm, NoSettings(), spoilt("bmi"), chunk_rows=7)
    assert len(steps) == 1 + 4
    assert "'site-1', column 'bmi'" in course.result.warnings[0]


def repeats_of(folder, columns, **options):
    pd.DataFrame({"visit": [1, 2] * 30} | columns).to_csv(folder / "a.csv", index=False)
    return snap(folder / "a.csv", needs=RowNeeds(("visit",)), **options).rows().repeated


PAIRS = np.arange(60) // 2


@pytest.mark.parametrize(
    "name", ["patient_id", "record_id", "USUBJID", "id", "MRN", "subject", "study_id", "Pat.Nr"]
)
def test_identifiers_of_persons_are_recognised(name, tmp_path):
    for cells in PAIRS, [f"A-{n}" for n in PAIRS]:
        assert repeats_of(tmp_path, {name: cells}) == RepeatedIdentifier(name, 30)


def test_other_columns_may_repeat(tmp_path):
    names = "site_id clinic_id WardID patient_site_id household_id first_name hospital_uuid"
    columns = dict.fromkeys(names.split(), PAIRS) | {"STUDYID": "T-1", "id": PAIRS % 4}
    columns |= {"subject": ["x" * (n + 1) for n in PAIRS], "patient_id": 0}
    columns["mrn"] = [f"A{n}" if n < 30 else ["NA", "", "unknown"][n % 3] for n in range(60)]
    assert repeats_of(tmp_path, columns) is None
    assert repeats_of(tmp_path, {"mrn": PAIRS}, where="visit == 1") is None


def test_only_the_owner_hears_of_an_identifier_that_is_not_offered(tmp_path, caplog):
    assert repeats_of(tmp_path, {"mrn": PAIRS}, left_out=("mrn",)) is None
    assert "'mrn' repeats in 30 of the study's rows" in caplog.text


def test_the_owner_and_the_user_of_own_files_get_the_name_of_an_unused_identifier(tmp_path, caplog):
    def notes(*columns, where=""):
        needs = RowNeeds(columns, columns)
        return check_table(tmp_path / "a.csv", TableOptions(), needs, parse_where(where))[1]

    repeats_of(tmp_path, {"mrn": PAIRS, "age": 50, "bmi": [27, None] * 30})
    said = "the identifier 'mrn' repeats in 30 of the study's rows"
    assert said in caplog.text
    assert notes("age") == [f"{tmp_path / 'a.csv'}: {said}"]
    assert notes("age", where="visit == 1") == notes("bmi") == notes("mrn") == []


def test_a_private_training_compares_only_the_users_own_files(tmp_path, caplog):
    schema = {"ill": [0, 1], "days": {"min": 0, "max": 3000}}
    accept, notes = ("days", "repeated-ids"), []
    order = order_study("train-private", label="ill", epsilon=1, schema=schema, accept=accept)
    files = {site: (tmp_path / f"{site}.csv", TableOptions()) for site in "abc"}
    for (path, _), frame, visits in zip(files.values(), spoilt("days"), (2, 1, 1), strict=True):
        frame.assign(mrn=frame.index // visits).to_csv(path, index=False)
    run_checks(order, files, tmp_path, notes.append)
    repeats, units = (note.text for note in notes)
    assert "'mrn' repeats in 'a'" in repeats
    assert "At 'b', column 'days' seems to have other units" in units
    assert order.algorithm.checks is None
    snap(files["a"][0], needs=order.needs)
    assert "the submitter is not told" in caplog.text


@pytest.mark.parametrize(
    ("label", "words"),
    [
        (lambda frame, _: frame.days > frame.days.median(), "'days' alone nearly gives away"),
        (lambda frame, site: [site == "a"] * len(frame), "The site largely determines"),
    ],
)
def test_a_private_training_finds_shortcuts_in_the_users_own_files(tmp_path, label, words):
    schema = {"ill": ["cat", "dog"], "days": {"min": 0, "max": 3000}}
    order, notes = order_study("train-private", label="ill", epsilon=1, schema=schema), []
    files = {site: (tmp_path / f"{site}.csv", TableOptions()) for site in "abc"}
    for seed, (site, (path, _)) in enumerate(files.items()):
        frame = patients(seed)
        frame.assign(ill=np.where(label(frame, site), "cat", "dog")).to_csv(path, index=False)
    run_checks(order, files, tmp_path, notes.append)
    positive, shortcut = (note.text for note in notes)
    assert "give --positive 'cat'" in positive
    assert words in shortcut
