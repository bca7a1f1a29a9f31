"""Version 4 of `fedavg`: SCAFFOLD, absent sites, and studies that end early or go on."""

import json
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.exact.quantize import ONE
from compute.export.model import load_model
from compute.flower.array_files import ArrayFile, write_arrays
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.models.permission import allowing
from compute.models.pytorch.recipe import module_recipe
from compute.models.scaffold import CorrectedSteps
from compute.sdk.publishing import read_statement
from compute.studies.kinds.fedavg import report, rounds
from compute.studies.kinds.fedavg.algorithm import ALGORITHM
from compute.studies.kinds.fedavg.unfinished import write_model
from compute.studies.result import decode_result
from compute.studies.training.outcome import unpack_outcome
from compute.training.local import train_corrected
from p2p_aios.errors import Invalid
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, TrainingPlan
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import FIXED_ONE
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.live.aios_here import AiosHere
from tests.studies.local import VECTORS, begin, frame_of
from tests.studies.test_fedavg import (
    AVERAGING,
    CNN,
    bars,
    metric,
    needs_peft,
    needs_torch,
    sites_of,
)
from tests.studies.trained import PATIENTS, patients

NOTICE = "This is round 3 of 9, which is no result."


def conduct(frames=PATIENTS, label="ill", rules=AVERAGING, rosters=None, allowed=None, **options):
    """The ended course, its settings, and what it gave to the rounds."""
    made = ALGORITHM.make(label, **options)
    settings, attachment = made if isinstance(made, tuple) else (made, b"")
    course, training = begin(ALGORITHM, settings, len(frames), rules), None
    sites = sites_of(frames, settings, attachment=attachment, **allowed or {})
    for _ in course.run_locally(sites, rosters):
        training = course.rounds.training if course.rounds else training
    return course, settings, training


def by_class(classes=10, rows=1500):
    """Each site has two classes, which overlap with those of the others."""
    chance = np.random.default_rng(0)
    y = np.arange(rows) % classes
    x = chance.normal(size=(classes, 4))[y] + chance.normal(size=(rows, 4)) / 2
    table = pd.DataFrame(x.round(2)).add_prefix("x").assign(y=[f"class {n}" for n in y])
    return [table[y // 2 == site] for site in range(classes // 2)]


def save_unfinished(folder, course, settings, training):
    folder.mkdir()
    given = training.documents, course.outcome.weights, folder, NOTICE
    write_model(settings, *given, chain=bytes(32), study=bytes([1]) * 32)
    return folder


def test_scaffold_reaches_pooled_training_where_each_site_has_other_classes():
    def loss(frames, **options):
        return metric(conduct(frames, "y", **options)[0].result, "log_loss")

    sites = by_class()
    pooled = loss([pd.concat(sites)], optimizer="adam")
    assert loss(sites) < 1.05 * pooled < loss(sites, optimizer="sgd")


def test_the_corrections_of_all_sites_add_up_to_zero(monkeypatch):
    found, keep = {}, rounds._keep_correction

    def note(turn, correction, *rest):
        found.setdefault(turn.number, []).append(correction)
        keep(turn, correction, *rest)

    monkeypatch.setattr(rounds, "_keep_correction", note)
    frames = [own[:size] for own, size in zip(by_class(), (60, 150, 300), strict=False)]
    _, settings, training = conduct(frames, "y", optimizer="scaffold", rounds=4, epochs=2)
    shares = [len(training.network.inputs.divide(own)[0].y) for own in sites_of(frames, settings)]
    assert np.abs(found[4]).max() > 0.1
    assert np.abs(np.average(found[4], axis=0, weights=shares)).max() < 1e-4


@pytest.mark.parametrize(
    ("options", "is_corrected", "momentum"),
    [
        ({}, True, 0.8),
        ({"rounds": 20, "batch": 8, "schedule": "cosine", "patience": 2, "hidden": [4]}, True, 0.8),
        ({"optimizer": "scaffold", "rate": 0.1, "rounds": 2, "server_momentum": 0}, True, 0),
        ({"server_momentum": 0.5}, False, 0.5),
        *(({name: 1}, False, 0) for name in ("rate", "epochs", "weight_decay")),
        ({"module": CNN}, True, 0.8),
        ({"module": CNN, "function": "a:b"}, False, 0),
        ({"rounds": 19}, False, 0),
        ({"momentum": 0.9}, False, 0),
        ({"optimizer": "adam"}, False, 0),
    ],
)
def test_an_option_that_would_change_its_meaning_turns_scaffold_off(
    options, is_corrected, momentum
):
    settings = ALGORITHM.make("ill", **options)
    assert (settings.is_corrected, settings.joint_momentum) == (is_corrected, momentum)


def test_without_scaffold_the_model_is_that_of_version_3():
    stored = json.loads((VECTORS / "v2" / "fedavg.json").read_text())["result"]
    third = unpack_outcome(decode_result(json.dumps(stored).encode()))
    ours = unpack_outcome(conduct(hidden=[3], rounds=3, server_momentum=0.5)[0].result)
    assert np.abs(ours.parameters - third.parameters).max() < 1e-4 * ONE


@needs_torch
def test_a_module_takes_the_corrected_steps_of_the_same_mlp():
    chance, path = np.random.default_rng(0), "tests.compute.torch_nets:digits"
    data = LocalData(chance.random((50, 64), np.float32), np.arange(50) % 10)
    dense, plan = ModelSpec(ModelKind.MLP, (64, 64, 10)), TrainingPlan(1, 16, FIXED_ONE // 10)
    base, plan = initial_parameters(dense, b""), replace(plan, weight_decay=FIXED_ONE // 100)
    steps = CorrectedSteps(7, chance.normal(0, 0.02, len(base)).astype(np.float32))
    with allowing([path]):
        spec, recipe = module_recipe(path, 64, 10, Objective.CLASSIFICATION)
    with allowing([path], [recipe]):
        ours, theirs = (train_corrected(s, plan, steps, base, data, b"s") for s in (dense, spec))
    assert np.abs(ours - theirs).max() < 1e-5 * ONE < np.abs(ours - base).max() / 100


@needs_torch
def test_a_module_learns_by_scaffold_and_goes_on_from_its_last_round(tmp_path):
    frames, allowed = [bars(rows, rows) for rows in (40, 120, 200)], {"modules": frozenset({CNN})}
    asked = {"allowed": allowed, "module": CNN, "optimizer": "scaffold", "rate": 0.1, "epochs": 4}
    course, settings, training = conduct(frames, "y", rounds=3, **asked)
    assert [*course.outcome.weights.forms] == ["weights", "running_statistics"]
    folder = save_unfinished(tmp_path / "last", course, settings, training)
    assert load_model(folder, allow_modules=[CNN]).score(bars(), bars().y) > 0.8
    again = conduct(frames, "y", rounds=1, start_from=folder, **asked)[2]
    assert np.array_equal(again.first, load_model(folder).parameters)
    with pytest.raises(Invalid, match=r"start_differs.*no folder of `aios study train`"):
        ALGORITHM.make("y", start_from=folder / "model.safetensors")
    with pytest.raises(Invalid, match=f"start_differs.*--module {CNN}"):
        ALGORITHM.make("y", start_from=folder)


@needs_torch
def test_a_module_that_returns_nan_is_refused_also_without_scores():
    module, rules = "tests.compute.torch_nets:NanAfterTraining", replace(AVERAGING, cohort_min=100)
    allowed = {"modules": frozenset({module})}
    with pytest.raises(Invalid, match=r"module_broken.*NaN"):
        conduct([bars(100, 1), bars(100, 2)], "y", rules, None, allowed, module=module, rounds=1)


@needs_peft
def test_lora_learns_by_scaffold(tmp_path):
    base = str(write_pretrained(tmp_path / "bert", BERT))
    notes = [f"{'zzzz zz' if n % 2 else 'aaaa aa'} {n}" for n in range(150)]
    texts = pd.DataFrame({"note": notes, "ill": np.resize(["no", "yes"], 150)})
    asked = {
        "model": "lora",
        "base": base,
        "text": "note",
        "lora_rank": 2,
        "rounds": 4,
        "epochs": 3,
    }
    frames, allowed = [texts[:20], texts[20:60], texts[60:]], {"bases": AllowedBases((base,))}
    ended = conduct(frames, allowed=allowed, optimizer="scaffold", server_momentum=0, **asked)
    assert metric(ended[0].result, "auc") > 0.95
    folder = save_unfinished(tmp_path / "last", *ended)
    chances = load_model(folder).predict_proba(texts)[:, 1]
    assert chances[1::2].mean() > chances[::2].mean()
    assert (folder / "base.txt").read_text() == base


def test_only_rounds_that_all_sites_have_evaluated_count_and_the_report_names_the_absent():
    def rosters(turn):
        return (0, 2) if turn in (2, 3, 6) else (0, 1, 2)

    course, settings, _ = conduct(rosters=rosters, optimizer="scaffold", rounds=6, epochs=2)
    result = course.result
    assert [*frame_of(result, "rounds")["round"]] == [3, 4, 6]
    assert [row[0:4:3] for row in course.outcome.metrics.rows] == result.tables["rounds"].rows
    assert result.facts["kept_round"] in (3, 4, 6)
    assert result.tables["absences"].rows == [(2, "site-1"), (3, "site-1"), (6, "site-1")]
    shown = str(report.present(settings, result))
    assert all(words in shown for words in ("2, 3, 6", "estimate its update", "SCAFFOLD"))


@pytest.mark.parametrize("rule", [{"allows_two_sites": False}, {"cohort_min": 350}])
def test_a_roster_must_keep_the_disclosure_rules(rule):
    with pytest.raises(Invalid, match=r"cohort_too_small.*round 2"):
        conduct(
            rules=replace(AVERAGING, **rule),
            rosters=lambda turn: (0, 1) if turn == 2 else (0, 1, 2),
            rounds=3,
        )


@pytest.mark.parametrize("rule", [{"cohort_min": 200}, {"cell_min": 70}])
def test_a_loss_that_the_result_hides_is_no_metric(rule):
    course = conduct(rules=replace(AVERAGING, **rule), rounds=2, epochs=1)[0]
    assert not course.result.tables["rounds"].rows
    assert not course.outcome.metrics.rows


@pytest.fixture(scope="module")
def unfinished(tmp_path_factory):
    frames = [*PATIENTS[:2], PATIENTS[2].assign(dose=PATIENTS[2].dose * 1000 + 9000)]
    ended = conduct(frames, hidden=[8], rounds=3)
    return save_unfinished(tmp_path_factory.mktemp("ended") / "last", *ended), frames, ended


def test_the_last_round_predicts_and_claims_nothing(unfinished, tmp_path):
    folder, aios = unfinished[0], AiosHere({})
    card = (folder / "README.md").read_text()
    assert card.split("\n\n")[2].replace("\\", "") == NOTICE
    assert "seems to have other units" in card
    patients(5).to_csv(new := tmp_path / "new.csv", index=False)
    assert aios.run("model", "predict", folder, new, "-o", tmp_path / "out.csv")[0] == 0
    assert len(pd.read_csv(tmp_path / "out.csv")) == 5
    assert NOTICE in aios.run("model", "show", folder)[1]
    status, *said = aios.run("verify", "model", folder)
    assert (status, "nobody has signed" in "".join(said)) == (3, True), said
    with pytest.raises(Invalid, match=r"unknown_model.*ended early"):
        read_statement(folder)


def test_a_last_round_that_is_not_finite_is_not_saved(unfinished, tmp_path):
    course, settings, training = unfinished[2]
    write_arrays(tmp_path / "nan", {"weights": course.outcome.weights.load("weights") * np.nan})
    given = training.documents, ArrayFile(tmp_path / "nan"), tmp_path, NOTICE
    with pytest.raises(Invalid, match="update_diverged"):
        write_model(settings, *given, chain=bytes(32), study=bytes(32))


def test_a_study_starts_from_the_last_round_and_says_so(unfinished):
    folder, frames, _ = unfinished
    course, settings, training = conduct(frames, start_from=folder, rounds=1, threshold=0.3)
    assert np.array_equal(training.first, load_model(folder).parameters)
    assert "submitter chose the first weights" in str(course.result.warnings)
    assert "has not learned" not in report.present(settings, course.result).methods
    assert "chosen the first weights" in ALGORITHM.discloses(settings, AVERAGING)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"hidden": [4]}, "it has --hidden 8"),
        ({"label": "sex"}, "it predicts 'ill'"),
        ({"module": CNN}, "it is no --module"),
        ({"ignore": "sex"}, "other features for 'sex'"),
        ({"frames": PATIENTS}, "other features for 'dose'"),
    ],
)
def test_a_start_that_does_not_fit_is_refused(unfinished, options, words):
    with pytest.raises(Invalid, match=f"start_differs.*{words}"):
        conduct(**{"frames": unfinished[1], "start_from": unfinished[0], **options})
