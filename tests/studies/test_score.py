"""A validation gives the figures of the pooled rows, and shows no small count."""

import sys
from dataclasses import replace
from itertools import product
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from scipy import optimize, stats
from sklearn import metrics as reference

from compute.exact.quantize import quantize
from compute.export.model import AllowedFamily, TrainedModel, as_table, load_model
from compute.export.scoring import score_table
from compute.features.document import ClassLabel, FeaturesDocument, NumberFeature, NumberLabel
from compute.studies.kinds.score.algorithm import ALGORITHM, AssessSites
from compute.studies.kinds.score.report import present
from compute.studies.rows import RowChunk
from compute.studies.rules import DisclosureRules
from compute.studies.scoring.attachment import AttachedModel, base_folders, pack_model
from compute.studies.scoring.questions import GroupWish, ScoreSettings
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.model import ModelKind, ModelSpec, Objective
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.export.training import train
from tests.compute.features.samples import fit_features
from tests.releases.trained.stored import unpacked
from tests.releases.trained.training import MODULE
from tests.releases.trained.uses import run_command
from tests.studies import local
from tests.studies.local import OPEN, frame_of

CLOSED = DisclosureRules()
ALL = replace(OPEN, cell_min=1)
INTERVAL = ["estimate", "conf_low", "conf_high"]


def line(classes=2):
    """The logit of class k is k x - k (k - 1) / 2. Without classes, it predicts x."""
    label, spec = NumberLabel("y", "0", "1"), ModelSpec(ModelKind.LINEAR, (1, classes or 1))
    k, weights = np.arange(classes), np.array([1.0, 0.0])
    if classes:
        label, weights = ClassLabel("y", tuple("abcdefghijkl"[:classes])), np.r_[k, k * (1 - k) / 2]
    else:
        spec = replace(spec, objective=Objective.REGRESSION)
    features = FeaturesDocument(1, label, (NumberFeature("x", "0", "1", False),), ("?",), 127)
    return TrainedModel(features, AllowedFamily(spec), quantize(weights))


def people(rows, classes=2, seed=0, center=0.0, spread=2.0):
    """For whom `line` is the true model."""
    random, k = np.random.RandomState(seed), np.arange(classes)
    x = random.normal(center, spread, rows)
    y = x + random.normal(size=rows)
    if classes:
        logits = np.outer(x, k) + k * (1 - k) / 2 + random.gumbel(size=(rows, classes))
        y = np.array([*"abcdefghijkl"])[logits.argmax(axis=1)]
    group, site = (random.choice(3, rows, p=[0.5, 0.35, 0.15]) for _ in range(2))
    return pd.DataFrame({"x": x, "y": y, "g": np.array([*"uvw"])[group], "site": site})


def sites_of(frame):
    return [part for _, part in frame.groupby("site")]


def test_the_event_of_a_known_pair_is_positive(monkeypatch):
    features = replace(line().features, label=ClassLabel("y", ("case", "control")))
    model = replace(line(), features=features)
    monkeypatch.setattr("compute.studies.kinds.score.algorithm.load_model", lambda *_, **__: model)
    assert ALGORITHM.make("model")[0].positive == "case"
    assert ALGORITHM.make("model", positive="control")[0].positive == "control"


def request_for(model, positive="b", *groups):
    outline, attachment = pack_model(model)
    wishes = tuple(GroupWish(name, (), False) for name in groups)
    return ScoreSettings(outline, model.features.label.name, positive, wishes), attachment


def validate(request, frame, **options):
    result = local.run(ALGORITHM, request[0], sites_of(frame), attachment=request[1], **options)
    assert present(request[0], result).blocks
    return result


def figures_of(result, table="metrics"):
    return frame_of(result, table).set_index("metric")


def refusal(function, *arguments, **options):
    with pytest.raises(Invalid) as caught:
        function(*arguments, **options)
    return caught.value


def test_two_classes_have_the_figures_of_scikit_learn():
    frame, model = people(900), line().with_decision("a", 0.3)
    result = validate(request_for(model, "a"), frame, chunk_rows=200)
    y, said, p = frame.y == "a", model.predict(frame) == "a", model.predict_proba(frame)[:, 0]
    figures, trivial = figures_of(result), np.full(len(y), y.mean())
    expected = {
        "brier": [reference.brier_score_loss(y, q) for q in (p, trivial)],
        "log_loss": [reference.log_loss(y, q) for q in (p, trivial)],
        "accuracy": [(y == said).mean(), max(y.mean(), 1 - y.mean())],
        "sensitivity": [reference.recall_score(y, said), said.mean()],
        "specificity": [reference.recall_score(~y, ~said), 1 - said.mean()],
        "ppv": [reference.precision_score(y, said), y.mean()],
        "npv": [reference.precision_score(~y, ~said), 1 - y.mean()],
    }
    for name, values in expected.items():
        assert [*figures.loc[name, ["estimate", "baseline"]]] == pytest.approx(values, abs=1e-6)
    wilson = stats.binomtest((y & said).sum(), y.sum()).proportion_ci(method="wilson")
    assert [*figures.loc["sensitivity", INTERVAL[1:]]] == pytest.approx(wilson, abs=2e-6)
    pairs = p[y, None] > p[~y]
    error = 1.959964 * np.hypot(stats.sem(pairs.mean(axis=0)), stats.sem(pairs.mean(axis=1)))
    delong = pairs.mean() + np.array([0, -error, error])
    assert [*figures.loc["auc", INTERVAL]] == pytest.approx(delong, abs=1e-4)
    matrix = frame_of(result, "confusion").to_numpy()[:, 2:]
    assert (matrix == reference.confusion_matrix(~y, ~said)).all()
    bins = frame_of(result, "calibration")
    parts = np.split(np.argsort(p), bins.rows.cumsum().tolist()[:-1])
    assert [*bins.predicted] == pytest.approx([p[part].mean() for part in parts], abs=1e-6)
    assert [*bins.events] == [y[part].sum() for part in parts]
    curve = zip(*reference.roc_curve(y, p, drop_intermediate=False)[:2], strict=True)
    assert len({*map(tuple, result.tables["roc"].rows)} & {*curve}) == len(bins) + 1 > 7


@pytest.mark.parametrize("classes", [4, 12])
def test_more_classes_have_the_figures_of_scikit_learn(classes):
    frame, model = people(900, classes, center=classes / 2 - 1, spread=classes / 3), line(classes)
    result = validate(request_for(model, None), frame, rules=replace(CLOSED, cell_min=1))
    (batch,) = model.predict_batches(frame, on_warning=len)
    said, p, figures = batch.values, batch.probabilities, figures_of(result).estimate
    auc = reference.roc_auc_score(frame.y, p, multi_class="ovr") if classes == 4 else np.nan
    assert figures.auc == pytest.approx(auc, abs=0.001, nan_ok=True)
    assert figures.brier == pytest.approx(reference.brier_score_loss(frame.y, p))
    matrix = frame_of(result, "confusion").to_numpy()[:, 2:]
    assert (matrix == reference.confusion_matrix(frame.y, said)).all()
    precision = reference.precision_score(frame.y, said, average=None)
    assert [*figures_of(result, "classes").estimate.ppv] == pytest.approx(precision)
    bins = frame_of(result, "calibration")
    assert bins.rows @ bins.predicted == pytest.approx(p.max(axis=1).sum())
    assert bins.predicted.is_monotonic_increasing


@pytest.mark.parametrize("shift", [0, 1e6])
def test_a_regression_has_the_figures_of_scikit_learn_also_for_each_site(shift):
    frame = people(300, 0)
    frame["y"] += shift
    result = validate(request_for(line(0), "0"), frame)
    scores = (reference.root_mean_squared_error, reference.mean_absolute_error, reference.r2_score)
    figures = [*figures_of(result).estimate, *figures_of(result, "sites").estimate]
    parts = [frame, *sites_of(frame)]
    assert figures == pytest.approx([score(part.y, part.x) for part in parts for score in scores])
    assert figures_of(result).baseline.rmse == pytest.approx(frame.y.std(ddof=0))


def test_equal_labels_have_neither_auc_nor_r2():
    for classes, positive, y, name in (
        (2, "b", "a", "auc"),
        (2, "b", "b", "auc"),
        (0, "0", 0.1, "r2"),
    ):
        result = validate(request_for(line(classes), positive), people(99).assign(y=y))
        assert np.isnan(figures_of(result).estimate[name])


@pytest.fixture(scope="module")
def stored(tmp_path_factory):
    with unpacked("a583132", tmp_path_factory.mktemp("models"), "models") as said:
        yield said


def validate_table(request, table, **consent):
    """At two sites, with the types of cells that the reader of tables gives."""
    course, sites = (
        local.begin(ALGORITHM, request[0], 2, replace(ALL, allows_site_figures=False)),
        [],
    )
    for part in (table[:20], table[20:]):
        kinds = dict.fromkeys(table.column_names, "text")
        rows = local.SiteRows(local.HeldChunks([RowChunk(part)]), kinds, len(part), 0)
        sites.append(replace(rows, attachment=request[1], **consent))
    list(course.run_locally(sites))
    return course.result


@pytest.mark.parametrize(
    "name", ["open", "masked", "grouped", "topics", "numbered", "intents", "module"]
)
def test_a_released_folder_scores_as_with_aios_model_score(stored, name):
    if name == "module":
        pytest.importorskip("torch")
    model = load_model(f"models/{name}", allow_modules=[MODULE])
    request, table = (
        ALGORITHM.make(f"models/{name}"),
        as_table(stored[name]["table"], model.features),
    )
    assert bytes(Path.cwd()) not in request[1]
    bases = AllowedBases(base_folders(request[1]))
    result = validate_table(request, table, modules=frozenset([MODULE]), bases=bases)
    figures, expected = figures_of(result).estimate, score_table(model, table).figures["metrics"]
    expected["log_loss"] = expected["loss"]
    common = expected.keys() & {*figures.index}
    assert len(common) >= 2
    auc_error = 0.002 if len(table) < 100 else 0.001  # Few rows make the ranks rougher.
    for metric in common:
        slack = auc_error if metric == "auc" else 1e-6
        assert figures[metric] == pytest.approx(expected[metric], rel=1e-6, abs=slack)


@pytest.mark.parametrize("name", ["open", "masked", "grouped"])
def test_eq_9_and_the_gaps_are_those_of_aios_model_fairness(stored, name):
    folder, path, positive = f"models/{name}", stored[name]["table"], {"grouped": "a"}.get(name)
    options = "--group sex --group age:40" + " --positive a" * bool(positive)
    report = run_command(f"model fairness {folder} {path} {options}")["said"]
    request = ALGORITHM.make(folder, group=["sex", "age:40.0"], positive=positive, label="truth")
    table = as_table(path).rename_columns({load_model(folder).features.label.name: "truth"})
    columns = {column["name"]: report | column for column in report["columns"]}
    for column, metric, *values in validate_table(request, table).tables["gaps"].rows:
        own = columns[column][metric]
        expected = [own, None, None] if metric == "f_raw" else [*own.values()]
        assert values == pytest.approx([n and n / 1e6 for n in expected], abs=3e-6)


@pytest.mark.parametrize(
    ("name", "options", "code"),
    [
        ("shop", {}, "study_model_unfit"),
        ("assistant", {}, "study_model_unfit"),
        ("open", {"label": "Income"}, "study_malformed"),
        ("open", {"group": ["sex", "Sex"]}, "groups_malformed"),
        ("open", {"group": "age:50,30"}, "groups_malformed"),
        ("open", {"group": "age:"}, "groups_malformed"),
        ("open", {"group": [*"abcde"]}, "groups_malformed"),
        ("open", {"threshold": 2}, "decision_malformed"),
    ],
)
@pytest.mark.usefixtures("stored")
def test_what_cannot_work_is_refused_before_payment(name, options, code):
    assert refusal(ALGORITHM.make, f"models/{name}", **options).code == code


@pytest.mark.parametrize(("name", "kind"), [("module", "module"), ("intents", "base")])
def test_code_and_bases_need_the_consent_of_the_owner(stored, name, kind, monkeypatch):
    monkeypatch.delitem(sys.modules, "stored_nets", raising=False)
    request, table = ALGORITHM.make(f"models/{name}"), as_table(stored[name]["table"])
    assert refusal(validate_table, request, table).code == f"{kind}_not_allowed"
    assert "stored_nets" not in sys.modules


def test_an_attachment_must_be_a_model_and_fit_the_settings():
    (settings, attachment), frame = request_for(line()), people(60)
    other, packed = pack_model(line(3))[1], schema.decode(AttachedModel, attachment)
    assert refusal(validate, (settings, other), frame).code == "study_malformed"
    changed = (replace(packed, weights=b"x"), replace(packed, recipes=(b"x",)))
    for data in (other, b"", attachment[:-1], *map(schema.encode, changed)):
        bound = replace(settings, model=replace(settings.model, attachment=cid_of(data)))
        refusal(validate, (bound, data), frame)


def test_rows_without_a_label_are_counted_and_do_not_fill_the_cohort():
    frame, request = people(60), request_for(line())
    frame.loc[:29, "y"] = ["?"] * 28 + [None] * 2
    facts = validate(request, frame, chunk_rows=9).facts
    assert (facts["rows"], facts["rows_incomplete"]) == (30, 30)
    assert refusal(validate, request, frame[:35]).code == "cohort_too_small"


@pytest.mark.parametrize(("column", "code"), [("x", "cell_unfit"), ("y", "unknown_class")])
def test_a_refusal_names_neither_cell_nor_row(column, code):
    frame = people(60).astype({column: str})
    frame.loc[17, column] = "Meier"
    fault = refusal(validate, request_for(line()), frame)
    assert (fault.code, fault.details) == (code, {})
    assert f"'{column}'" in fault.message
    assert "Meier" not in fault.message
    assert not any(map(str.isdigit, fault.message))


@pytest.mark.parametrize(
    ("others", "is_shown"),
    [
        ([OPEN, OPEN, CLOSED], False),
        ([OPEN, CLOSED, CLOSED], False),
        ([CLOSED] * 3, True),
        ([replace(CLOSED, allows_two_sites=True)] * 2, True),
    ],
)
def test_a_site_has_figures_only_if_none_follow_for_another(others, is_shown):
    settings, attachment = request_for(line())
    frames = [people(150, seed=seed) for seed in range(len(others) + 1)]
    course, steps = local.trace(ALGORITHM, settings, frames, attachment, rules=[OPEN, *others])
    parts = (part for question, _ in steps for part in getattr(question, "parts", ()))
    (asked,) = (part for part in parts if isinstance(part, AssessSites))
    assert asked.sites == (0,) * is_shown
    assert ("sites" in course.result.tables) == is_shown != bool(course.result.warnings)
    rows = local.rows_of(frames[-1], ALGORITHM.needs(settings))
    assert not any(asked.measure(replace(rows, site=len(others), attachment=attachment)))
    if is_shown:
        auc = reference.roc_auc_score(frames[0].y, frames[0].x)
        assert figures_of(course.result, "sites").estimate.auc == pytest.approx(auc, abs=0.001)


def test_one_row_of_a_rare_group_neither_shows_nor_hides_the_gaps():
    frame = people(900)
    frame.loc[0, "g"] = "Meier"
    result = validate(request_for(line(), "b", "g"), frame, rules=CLOSED)
    assert figures_of(result, "gaps").estimate.notna().all()
    assert "The group 'u' of 'g' includes" in result.warnings[0]
    assert "Meier" not in repr(result)


def test_a_group_cannot_stand_for_a_site_that_allows_no_figures():
    request, frame = request_for(line(), "b", "site"), people(300)
    assert refusal(validate, request, frame, rules=[OPEN, OPEN, CLOSED]).code == "groups_malformed"
    assert "groups" in validate(request, frame).tables


def test_a_small_cell_of_a_group_leaves_the_parity_gap():
    frame = people(900)
    missed = frame.query("g == 'w' and y == 'b' and x < 0").index
    result = validate(request_for(line(), "b", "g"), frame.drop(missed[1:]), rules=CLOSED)
    gaps = figures_of(result, "gaps").estimate
    assert [*gaps.index[gaps.isna()]] == ["equalized_odds_difference", "error_difference"]


def shown_sums(result, grid, positive):
    """Every count that a reader has. A rate with its interval gives both part and whole."""
    real, said, right = grid["y"] == positive, grid["said"] == positive, grid["y"] == grid["said"]
    gives = {
        "auc brier log_loss prevalence": [real],
        "accuracy error f_raw f_normalised": [right],
        "selection_rate": [said],
        "sensitivity true_positive_rate": [real, real & said],
        "specificity false_positive_rate": [~real, ~real & said],
        "ppv": [said, real & said],
        "npv": [~said, real & ~said],
    }
    gives = {name: sums for names, sums in gives.items() for name in names.split()}
    yield (everybody := real | True)
    for name, table in result.tables.items():
        for place, row in enumerate(table.records()):
            own = {
                "groups": grid["g"] == row.get("group"),
                "sites": grid["site"] == int(row.get("site", "0")[-1]),
                "calibration": grid["bin"] == place,
            }.get(name, grid["y"] == row["class"] if "class" in row else everybody)
            if row.get("rows") is not None:
                yield own
            if name == "calibration":
                yield own & (real if positive else right)
            elif name == "confusion":
                yield from (
                    own & (grid["said"] == k)
                    for k in "abcd"
                    if row.get(f"predicted_{k}") is not None
                )
            elif name == "classes" and row["estimate"] is not None:
                yield from {
                    "auc": [own],
                    "sensitivity": [own, own & right],
                    "ppv": [own & right, grid["said"] == row["class"]],
                }[row["metric"]]
            elif row.get("estimate") is not None:
                yield from (own & part for part in gives.get(row["metric"], ()))


@pytest.mark.parametrize("seed", range(10))
def test_no_small_count_follows_from_all_tables_together(seed):
    """For each small count, an integer program finds rows with another, and the same report."""
    random, least = np.random.RandomState(seed), 3 + seed % 2 * 2
    classes, positive = [(2, "b"), (2, "b"), (3, "c"), (4, None), (2, "a")][seed % 5]
    frame = people(
        random.randint(40, 300), classes, seed, random.uniform(-3, 1), random.uniform(1, 4)
    )
    model = line(classes)
    request = request_for(model, positive, *"g" * bool(positive))
    result = validate(request, frame, rules=replace(OPEN, cell_min=least))
    (batch,) = model.predict_batches(frame, on_warning=len)
    score = {"a": -frame.x, None: batch.probabilities.max(axis=1)}.get(positive, frame.x)
    sizes = frame_of(result, "calibration").rows if "calibration" in result.tables else [len(frame)]
    frame["said"], frame["bin"] = (
        batch.values,
        np.searchsorted(np.cumsum(sizes), stats.rankdata(score)),
    )
    # The probability of a positive class tells which decisions occur in a bin.
    decisions = sorted({*zip(frame.bin, frame.said, strict=True)})
    decisions = decisions if positive else product(range(len(sizes)), model.classes)
    keys = [
        (*pair, *rest) for pair in decisions for rest in product(model.classes, "uvw", range(3))
    ]
    names = ["bin", "said", "y", "g", "site"]
    grid = dict(zip(names, map(np.array, zip(*keys, strict=True)), strict=True))
    truth = frame.value_counts(names).reindex(keys, fill_value=0).to_numpy()
    shown = np.unique([*shown_sums(result, grid, positive)], axis=0).astype(int)
    assert not any(0 < count < least for count in shown @ truth)
    same = optimize.LinearConstraint(shown, shown @ truth, shown @ truth)
    real, said, right = grid["y"] == positive, grid["said"] == positive, grid["y"] == grid["said"]
    parts = [real | True, *(grid[n] == value for n in ("bin", "g", "site") for value in {*grid[n]})]
    kinds = [right, ~right, *(a & b for a in (real, ~real, True) for b in (said, ~said, True))]
    cells = [part & kind for part in parts for kind in kinds]
    for true in (grid["y"] == name for name in model.classes):
        cells += [true, true & ~right, *(true & (grid["said"] == k) for k in model.classes)]
    small = [cell for cell in np.array(cells, int) if 0 < cell @ truth < least]
    others = []
    for cell in small:
        for sign in (-1, 1):
            if not any(cell @ (other - truth) for other in others):
                others.append(optimize.milp(sign * cell, constraints=same, integrality=1).x.round())
        assert any(cell @ (other - truth) for other in others)


@pytest.mark.parametrize(
    ("name", "label", "positive", "threshold"),
    [("heart", "disease", "1", 0.5), ("crash", "dead", "dead", 0.02)],
)
@pytest.mark.filterwarnings("ignore::compute.export.odd_values.OddValueWarning")
def test_the_default_rules_leave_a_useful_report(shared, name, label, positive, threshold):
    folder = shared / "data" / "sites" / name
    table = pa.table(pd.read_csv(folder / "unseen.csv").drop(columns="origin"))
    features = fit_features(table, label).document
    model = train(features, ModelSpec(ModelKind.LINEAR, (features.width, 2)), table)
    files = sorted(folder.glob("site-*.csv"))
    frame = pd.concat(pd.read_csv(file).assign(site=file.stem) for file in files)
    result = validate(request_for(model.with_decision(positive, threshold), positive, "sex"), frame)
    for shown in ("metrics", "groups", "gaps"):
        assert figures_of(result, shown).estimate.notna().all()
    assert len(result.tables["calibration"].rows) >= 7
    assert figures_of(result, "sites").estimate.accuracy.notna().all()
    auc = reference.roc_auc_score(frame[label], model.predict_proba(frame)[:, 1])
    assert figures_of(result).estimate.auc == pytest.approx(auc, abs=0.00051)


@pytest.mark.parametrize(("classes", "positive"), [(0, "0"), (2, "b"), (3, "c")])
def test_golden_vectors(classes, positive):
    settings, attachment = request_for(line(classes), positive, "g")
    frames = sites_of(people(240, classes).round(3))
    local.check_golden(f"score-{classes}", ALGORITHM, settings, frames, attachment=attachment)


def test_spellings_of_a_group_are_one_group():
    frame, request = people(900), request_for(line(), "b", "g")
    mixed = frame.assign(g=frame.g.where(frame.site < 2, frame.g.str.upper()))
    assert validate(request, mixed) == validate(request, frame)
