"""What the model card says about scores, contributors and protection."""

from dataclasses import replace

import numpy as np
import pytest
from huggingface_hub import ModelCard
from sklearn.metrics import balanced_accuracy_score, confusion_matrix

from compute.exact.quantize import ONE
from compute.export.card import write_card
from compute.export.card_scores import write_scores
from compute.export.descriptions import metrics_of
from compute.export.evaluation import ConfusionCell, RowCounts, fit_score
from compute.export.manifest import TESTED_PERSONS, with_warnings
from compute.export.model import load_model
from compute.export.review import auc_interval, read_review
from compute.features.document import DecisionRule
from compute.features.encoding import stamp_features
from compute.verify.folder import verify_folder
from p2p_aios.types.learning import Metric, NamedContributor, SeatRefusal
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE
from tests.compute.export.training import FEATURES, TEST, export
from tests.rpc.world import BOB, WORKER

pytestmark = pytest.mark.xdist_group("model_card")
POSITIVE = FEATURES.label.classes[1]
NAMES = {WORKER.address: "north", BOB.address: "south"}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("card") / "model"
    features = stamp_features(replace(FEATURES, decision=DecisionRule(POSITIVE, "0.05")))
    export(folder, features=features, contributors=tuple(map(NamedContributor, sorted(NAMES))))
    return folder


@pytest.fixture(scope="module")
def review(folder):
    return read_review(folder)


def with_proven(review, **changes):
    return replace(review, proven=replace(review.proven, **changes))


def test_the_counts_are_those_of_the_predictions_at_the_threshold(folder, review):
    model, labels = load_model(folder), TEST["plan"].to_numpy()
    card = (folder / "README.md").read_text()
    for row in confusion_matrix(labels, model.predict(TEST), labels=model.classes):
        assert f"| {' | '.join(map(str, row))} |\n" in card
    assert f"class is '{POSITIVE}'. The model predicts it from a probability of 0.05" in card
    assert next(review.scores()).baseline == max((labels == name).mean() for name in model.classes)
    balanced = 100 * balanced_accuracy_score(labels, model.predict(TEST))
    assert f"Balanced accuracy {balanced:.1f} % (95 % interval" in card
    sums = sum(b.rows * np.array([b.predicted, b.observed]) for b in review.counts.calibration)
    expected = model.predict_proba(TEST)[:, 1].sum(), (labels == POSITIVE).sum()
    assert sums / ONE == pytest.approx(expected, abs=1e-3)
    assert verify_folder(folder).differences == ()


def test_the_hub_reads_the_metadata_and_names_stay_text(folder, review):
    name = '<b>|[a](b)"}\n---\nlicense: mit\x85😀\\'
    label = replace(FEATURES.label, name=name, classes=("a", name, "c"))
    features = replace(FEATURES, label=label, decision=DecisionRule(name))
    model = replace(load_model(folder), features=features)
    text = write_card(replace(review, features=features), model, True)
    card = ModelCard(text)
    assert (card.data.pipeline_tag, card.data.license) == ("tabular-classification", None)
    results = {result.metric_name: result.metric_value for result in card.data.eval_results}
    assert results[f"recall of '{name}'"] == metrics_of(review.manifest.best)["recall"]
    assert card.text.startswith("\n# plans\\@1 predicts \\<b\\>\\|\\[a\\](b)")
    assert "<b>" not in text


def test_it_says_who_is_in_the_model(folder, review):
    assert "updates of 1 of 2 contributors" in (folder / "README.md").read_text()
    assert review.warnings(NAMES) == ["the model has no update of south"]
    assert "south: named, but never took part" in review.lines(NAMES)
    assert review.contributors(NAMES)["north"].used == [0, 1]
    fates = (
        {"reason": "left_out"},
        {"refusal": SeatRefusal("busy", "", False)},
        {"reason": "earned"},
    )
    pairs = zip(review.proven.rounds, fates, strict=True)
    rounds = [replace(view, seats=(replace(view.seats[0], **fate),)) for view, fate in pairs]
    assert with_proven(review, rounds=rounds).contributors(NAMES)["north"].text == (
        "not in the model; 1 round (0) left out: the model was better without it; "
        "1 round (1) left out: it declined (busy); "
        "1 round (2) left out: the saved weights are earlier"
    )


def test_scores_of_persons_with_several_rows_have_no_intervals(review):
    warned = replace(review, manifest=with_warnings(review.manifest, [TESTED_PERSONS]))
    usual, plain = ("\n".join(write_scores(shown)) for shown in (review, warned))
    for mark in "interval", "–":
        assert mark in usual
        assert mark not in plain
    assert [score.value for score in warned.scores()] == [score.value for score in review.scores()]


def test_it_warns_of_a_model_that_was_still_improving(review):
    assert "still improving" in with_proven(review, rounds=review.proven.rounds[:2]).warnings()[0]


@pytest.mark.parametrize(
    ("found", "warning"), [(0, "does not beat always predicting '0'"), (1, "may be chance")]
)
def test_a_high_accuracy_with_rare_classes(review, found, warning):
    classes, best = (101, *[1] * 19), review.manifest.best
    cells = tuple(ConfusionCell(k, k * (k <= found), rows) for k, rows in enumerate(classes))
    best = replace(best, score=replace(best.score, correct=101 + found), metrics=())
    label = replace(FEATURES.label, classes=tuple(map(str, range(20))))
    weak = replace(
        review,
        manifest=replace(review.manifest, best=best),
        features=replace(FEATURES, label=label),
        counts=RowCounts(classes, cells),
    )
    assert warning in weak.warnings()[0]
    assert f"never predicts '{found + 1}'" in weak.warnings()[1]
    assert "| 2 | 0 | 1 |" in list(write_scores(weak))[-1]


@pytest.mark.parametrize(("correct", "words"), [(97, "too few to tell"), (70, "does not beat")])
def test_a_model_behind_the_constant(review, correct, words):
    best = review.manifest.best
    best = replace(best, score=replace(best.score, correct=correct), metrics=())
    manifest, counts = replace(review.manifest, best=best), RowCounts((100, 10, 10))
    assert words in replace(review, manifest=manifest, counts=counts).warnings()[0]


@pytest.mark.parametrize("name", ["precision", "recall", "positive_f1", "f1"])
def test_a_confusion_matrix_must_give_each_proven_metric(review, name):
    label, best = replace(FEATURES.label, classes=("no", "yes")), review.manifest.best
    features = replace(FEATURES, label=label, decision=DecisionRule("yes"))
    metrics = tuple(
        Metric(own, 750_000) for own in {name, "precision" if name == "recall" else name}
    )
    best = replace(best, score=replace(best.score, correct=100), metrics=metrics)
    for matrix, fits in (((70, 10, 10, 30), True), ((65, 15, 5, 35), False)):
        cells = tuple(ConfusionCell(*divmod(n, 2), rows) for n, rows in enumerate(matrix))
        assert fit_score(RowCounts((80, 40), cells), features, best) == fits


def test_the_interval_of_an_auc_covers_the_truth():
    random, covered = np.random.default_rng(0), 0
    for _ in range(200):
        auc = (random.normal(2**0.5, size=(15, 1)) > random.normal(size=200)).mean()
        low, high = auc_interval(auc, 200, 15)
        covered += low <= 0.8413 <= high
    assert 186 <= covered < 200
    assert auc_interval(1, 200, 3)[0] < 0.8


def test_a_task_that_keeps_its_start(tmp_path):
    folder, protection = tmp_path / "model", Protection(FIXED_ONE, 30 * FIXED_ONE)
    export(folder, protection=protection, guarantee=Guarantee(8 * FIXED_ONE, 10**12), is_wrong=True)
    card, outcome = (folder / "README.md").read_text(), verify_folder(folder)
    assert (outcome.differences, outcome.rounds) == ((), 3)
    assert "updates of 0 of 1 contributor" in card
    for text in (card, outcome.warnings[-1]):
        assert "the saved model is the start" in text
    for text in (card, " ".join(outcome.figures)):
        assert "0 (the start, unchanged)" in text
        assert "ε holds for one row, not for a person" in text
    assert "does not cover the start" in card
    assert "the result was no better than the start" in card
    review = read_review(folder)
    assert review.start == replace(review.manifest.best, round=None)
    later = replace(review, manifest=replace(review.manifest, best=review.manifest.last))
    assert later.score_lines()[-1].startswith("the start had accuracy")
    report = folder / "report.json"
    report.write_text(report.read_text().replace(str(review.start.score.loss), "1"))
    assert "does not follow from the rows" in verify_folder(folder).differences[0]
    child = with_proven(review, parent=replace(review.proven.record, guarantee=None))
    assert "ε = 8 (δ = 1e-06) in this task; its parent had no guarantee" in child.protection
