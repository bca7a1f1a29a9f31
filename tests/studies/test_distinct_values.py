"""Long identifiers, levels such as 1.10, and labelled codes, from the files to the result."""

from dataclasses import replace
from decimal import Decimal

import numpy as np
import pandas as pd
import pytest
from scipy.stats import mannwhitneyu

from compute.features.api import decode_features, stamp_features
from compute.features.document import ClassLabel
from compute.studies.kinds.train_private.reading import PrivateReader
from compute.studies.kinds.train_private.settings import AttachedStart
from compute.studies.registry import find_algorithm
from compute.studies.rows import RowNeeds
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind
from tests.studies.local import frame_of
from tests.studies.snapshots import cells_of, run_on_files, sketch_of, snap
from tests.studies.test_derived import PRIVACY
from tests.studies.test_score import line

HEALTH = ["Poor", "Fair", "Good", "Very good", "Excellent"]
LABELS = {
    "trust": {1: "Not at all", **dict.fromkeys(range(2, 7), ".."), 7: "Fully"},
    "health": dict(enumerate(HEALTH, 1)),
    "smoking": {0: "Never", 1: "Former", 2: "Current"},
    "outcome": {0: "Remission", 1: "Relapse"},
    "insured": {1: "Yes", 2: "No"},
    "mood": {-1: "Refused", 1: "Low", 2: "Even", 3: "High"},
}
_DRAW = np.random.default_rng(0)
ROWS = pd.DataFrame({name: _DRAW.choice([*codes], 240) for name, codes in LABELS.items()})
ROWS = ROWS.assign(arm=np.arange(240) // 2 % 2, y=_DRAW.normal(size=240).round(2))
TWO_SPELLINGS = ROWS.assign(section=["1.1", "1.10", "1.2"] * 80)


def write_sites(folder, frame, suffix="csv"):
    paths = [folder / f"{site}.{suffix}" for site in "ab"]
    for path, part in zip(paths, (frame[:120], frame[120:]), strict=True):
        getattr(part, f"to_{suffix}")(path, index=False)
    return paths


def write_survey(path, rows, **labels):
    pyreadstat = pytest.importorskip("pyreadstat")
    write = getattr(pyreadstat, f"write_{path.suffix[1:]}")
    write(rows, path, variable_value_labels=LABELS | labels)
    return path


@pytest.fixture
def surveys(tmp_path):
    return [
        write_survey(tmp_path / "a.sav", ROWS[:120]),
        write_survey(tmp_path / "b.dta", ROWS[120:]),
    ]


def levels_of(result, column):
    cells = frame_of(result, "categories")
    return [*cells.level[cells.column == column].unique()]


def rank_tests(result):
    tests = frame_of(result, "tests").query("test == 'mann_whitney'")
    return dict(zip(tests.column, tests.p_value, strict=True))


@pytest.mark.parametrize(
    ("spell", "suffix"),
    [
        (lambda n: 2**53 - 70 + n, "csv"),
        (lambda n: 10**17 + n, "csv"),
        (lambda n: 10**22 + n, "csv"),
        (lambda n: 2**63 + n, "parquet"),
        (lambda n: Decimal(10**22 + n), "parquet"),
        (lambda n: f"{n // 20}.{n % 20 + 1}", "csv"),
    ],
)
def test_persons_stay_apart(tmp_path, spell, suffix):
    def fit(spell):
        rows = ROWS.assign(patient=[spell(n // 2) for n in range(240)])
        files = write_sites(tmp_path, rows, suffix)
        return run_on_files(files, "regress", formula="y ~ arm", person="patient")

    long, short = fit(spell), fit(int)
    assert (long.facts["persons"], long.warnings) == (120, short.warnings)
    pd.testing.assert_frame_equal(frame_of(long, "coefficients"), frame_of(short, "coefficients"))


def test_long_numbers_are_levels_of_their_own(tmp_path):
    wards = [10**17 + n for n in range(3)]
    files = write_sites(tmp_path, ROWS.assign(ward=wards * 80))
    assert levels_of(run_on_files(files, "describe"), "ward") == [*map(str, wards)]
    for privacy in (None, PRIVACY):
        needs = RowNeeds(("ward",), privacy=privacy)
        cells = cells_of(snap(files[0], f"ward == {wards[1]}", needs))
        assert cells == {"ward": [str(wards[1])] * 40}


def test_two_spellings_of_a_number_are_two_levels_or_get_a_warning(tmp_path):
    files = write_sites(tmp_path, TWO_SPELLINGS)
    named = run_on_files(files, "describe", categorical=["section"])
    assert levels_of(named, "section") == ["1.1", "1.10", "1.2"]
    fitted = run_on_files(files, "regress", formula="y ~ factor(section)")
    assert len(fitted.tables["coefficients"].rows) == 3
    assert "count as one level" in str(run_on_files(files, "describe").warnings)


def test_accepted_fractions_that_sites_spell_apart_get_a_warning(tmp_path):
    files = write_sites(tmp_path, ROWS.assign(section=["1.1", "1.2"] * 60 + ["1.10", "1.2"] * 60))
    private = {"label": "section", "goal": "classification", "public": files[0], "epsilon": 1}
    for name, options in (
        ("describe", {}),
        ("regress", {"formula": "y ~ factor(section)"}),
        ("train", {"label": "section", "goal": "classification", "model": "linear"}),
        ("train", {"label": "outcome", "categorical": ["section"], "model": "linear"}),
        ("train-private", private),
    ):
        warnings = run_on_files(files, name, accept="section", **options).warnings
        (warning,) = (text for text in warnings if "compared as numbers" in text)
        assert "section" in warning


def test_codes_order_tables_and_rank_tests(surveys):
    result = run_on_files(surveys, "describe", by="arm", tests=True, categorical=["smoking"])
    assert levels_of(result, "trust") == ["Not at all", *(f".. ({n})" for n in "23456"), "Fully"]
    assert levels_of(result, "health") == HEALTH
    assert levels_of(result, "mood") == ["Low", "Even", "High", "Refused"]
    assert rank_tests(result).keys() == {"trust", "health", "y"}
    for name in ("trust", "health"):
        expected = mannwhitneyu(*(codes for _, codes in ROWS.groupby("arm")[name]))
        assert rank_tests(result)[name] == pytest.approx(expected.pvalue)


def test_codes_choose_reference_and_outcome_unless_the_words_do(surveys, tmp_path):
    model = {"formula": "outcome ~ C(smoking) + C(insured) + as.numeric(health)"}
    plain = write_sites(tmp_path, ROWS.assign(insured=2 - ROWS.insured))
    labelled, coded = (
        frame_of(run_on_files(files, "regress", family="logistic", **model), "coefficients")
        for files in (surveys, plain)
    )
    np.testing.assert_allclose(labelled.estimate, coded.estimate)


def test_numeric_gives_the_codes_of_answers(surveys):
    names = ["trust", "mood"]
    result = run_on_files(surveys, "describe", columns=names, numeric=names)
    np.testing.assert_allclose(frame_of(result, "summary")["mean"], ROWS[ROWS > 0][names].mean())
    assert not result.warnings


@pytest.mark.parametrize("privacy", [None, PRIVACY])
def test_a_shared_label_selects_all_its_codes(surveys, privacy):
    needs = RowNeeds(("n",), privacy=privacy)
    cells = cells_of(snap(surveys[0], "trust == '..'", needs, derive="n = as.numeric(trust)"))
    assert [*map(float, cells["n"])] == [code for code in ROWS.trust[:120] if 1 < code < 7]
    with pytest.raises(Invalid, match="several codes"):
        snap(surveys[0], needs=needs, derive="n = trust == '..'")


def test_sites_with_opposite_codes_are_noticed(surveys):
    turned = ROWS[120:].assign(health=6 - ROWS.health)
    write_survey(surveys[1], turned, health=dict(enumerate(HEALTH[::-1], 1)))
    result = run_on_files(surveys, "describe", columns=["health"], by="arm", tests=True)
    assert (levels_of(result, "health"), rank_tests(result)) == (sorted(HEALTH), {})
    assert "different codes" in str(result.warnings)
    fitted = run_on_files(surveys, "regress", formula="y ~ as.numeric(health)", accept="health")
    assert "label them differently" in str(fitted.warnings)
    cohort = {"where": "n > 1", "derive": "n = as.numeric(health)"}
    with pytest.raises(Invalid, match=r"sites_differ.*label them differently.*--accept health"):
        run_on_files(surveys, "regress", formula="y ~ 1", **cohort)


def test_a_site_with_labels_but_no_codes_is_noticed(surveys, tmp_path):
    _, words = write_sites(tmp_path, ROWS.assign(health=ROWS.health.map(LABELS["health"])))
    bare, listed = (
        run_on_files([surveys[0], words], "describe", columns=["n"], derive=f"n = as.numeric({of})")
        for of in ("health", f"factor(health, levels = c{tuple(HEALTH)})")
    )
    assert "only words there" in str(bare.warnings)
    assert not listed.warnings
    assert frame_of(listed, "summary")["mean"][0] == pytest.approx(ROWS.health.mean())


def test_the_memory_of_used_rows_knows_a_row_in_every_reading(surveys, tmp_path):
    rows = TWO_SPELLINGS.assign(ward=10**17 + ROWS.index, born="1960-01-01 10:00:00.5")
    apart = RowNeeds(None, categories=("section",), numeric=("health",))
    # As the studies of release 0.13.1 have read and stored them.
    stored = {surveys[0]: "395a44e9388283d0", write_sites(tmp_path, rows)[0]: "7e3a6f6fab006865"}
    for path, sketch in stored.items():
        assert sketch_of(snap(path, needs=apart)) == sketch_of(snap(path)) == sketch


@pytest.fixture
def score(monkeypatch):
    def count_classes(files, label):
        model = line(len(label.classes))
        model = replace(model, features=stamp_features(replace(model.features, label=label)))
        monkeypatch.setattr(
            "compute.studies.kinds.score.algorithm.load_model", lambda *_, **__: model
        )
        result = run_on_files(files, "score", model="m", derive="x = y + 1")
        return [*frame_of(result, "confusion").rows]

    return count_classes


def test_a_model_is_scored_on_the_classes_that_it_has_learned(surveys, tmp_path, score):
    merged = ClassLabel("trust", ("..", "Fully", "Not at all"))
    assert score(surveys, merged)[0] == ROWS.trust.between(2, 6).sum()
    literal = ClassLabel("section", ("1.1", "1.10"), is_literal=True)
    files = write_sites(tmp_path, ROWS.assign(section=["1.1"] * 100 + ["1.10"] * 140))
    assert score(files, literal) == [100, 140]


def test_a_training_holds_back_long_identifiers_and_warns_of_merged_numbers(tmp_path):
    rows = TWO_SPELLINGS.assign(patient=10**18 + ROWS.index // 2)
    options = {"label": "outcome", "person": "patient", "model": "linear"}
    result = run_on_files(write_sites(tmp_path, rows), "train", **options)
    assert "several spellings" in str(result.warnings)


def test_a_private_training_keeps_long_identifiers_apart(tmp_path):
    path, _ = write_sites(tmp_path, ROWS.assign(patient=10**18 + ROWS.index // 2))
    options = {"label": "outcome", "person": "patient", "public": path, "epsilon": 1}
    algorithm = find_algorithm(StudyKind("train-private", 4))
    settings, start = algorithm.make(**options)
    features = decode_features(schema.decode(AttachedStart, start, len(start)).features)
    rows = PrivateReader(settings, features).read(
        snap(path, needs=algorithm.needs(settings)).rows()
    )
    assert len({*rows.folds}) == 5
    assert [*rows.folds[::2]] == [*rows.folds[1::2]]
