"""Neural networks in studies: what they learn, what they refuse, and their folders."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from importlib.util import find_spec

import numpy as np
import pandas as pd
import pytest

from compute.export.model import load_model
from compute.sdk.publishing import read_statement
from compute.sdk.studies import choose_kind, order_study
from compute.studies.kinds.fedavg import planned
from compute.studies.kinds.fedavg.algorithm import ALGORITHM
from compute.studies.training.outcome import unpack_outcome
from compute.verify.study import verify_study
from p2p_aios import study
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.tiny import BERT, DINOV2, write_image_model, write_pretrained
from tests.sources import ROOT
from tests.studies.local import OPEN, begin, check_golden, frame_of, rows_of, run
from tests.studies.trained import PATIENTS, WILLING, patients, save_training

AVERAGING = replace(OPEN, allows_averaging=True)
CNN = "tests.compute.torch_nets:cnn"
needs_torch = pytest.mark.skipif(not find_spec("torch"), reason="needs the extra `torch`")
needs_peft = pytest.mark.skipif(not find_spec("peft"), reason="needs the extra `transformers`")


def train(frames=PATIENTS, rules=AVERAGING, label="ill", **options):
    return run(ALGORITHM, ALGORITHM.make(label, **options), frames, rules=rules)


def sites_of(frames, settings, **allowed):
    return [replace(rows_of(frame, ALGORITHM.needs(settings)), **allowed) for frame in frames]


def train_allowed(frames, settings, **allowed):
    course = begin(ALGORITHM, settings, len(frames), AVERAGING)
    assert list(course.run_locally(sites_of(frames, settings, **allowed)))
    return course.result


def metric(result, name, column="estimate"):
    return frame_of(result, "metrics").set_index("metric").loc[name, column]


def bars(rows=120, seed=0):
    """Images of 8 × 8 pixels with a bar in one of ten places. The last pixel is constant."""
    chance = np.random.default_rng(seed)
    y, x = np.arange(rows) % 10, chance.random((rows, 64)).round(2) / 4
    x += np.arange(64) // 6 == y[:, None]
    x[:, -1] = 0
    return pd.DataFrame(x, columns=[f"column_{n + 1}" for n in range(64)]).assign(y=y)


def test_an_mlp_learns_what_no_linear_model_can_and_keeps_its_best_round():
    everybody = patients(1500)
    by_dose = [everybody[everybody.dose < -1], everybody[everybody.dose.between(-1, 0.5)]]
    result = train([*by_dose, everybody[everybody.dose > 0.5]], rounds=6, group="sex")
    unseen, curve = patients(1000, 9), frame_of(result, "rounds").set_index("round").log_loss
    assert unpack_outcome(result).score(unseen, unseen.ill) > 0.75
    assert curve.idxmin() == result.facts["kept_round"]
    assert metric(result, "log_loss") == pytest.approx(curve.min(), abs=1e-4)
    assert "gaps" in result.tables
    assert not any("trivial" in text for text in result.warnings)


def test_a_regression_has_its_losses_in_the_unit_of_the_label():
    frames = [own.assign(cost=1000 * abs(own.age - 50) + own.dose) for own in PATIENTS]
    result = train(frames, label="cost", rounds=4)
    least = frame_of(result, "rounds").rmse.min()
    assert metric(result, "rmse") == pytest.approx(least, rel=1e-4)
    assert least < metric(result, "rmse", "baseline") / 2


def test_a_network_that_only_learns_noise_stops_early_and_is_called_trivial():
    chance = np.random.default_rng(0)
    frames = [pd.DataFrame(chance.normal(size=(60, 20))).add_prefix("x") for _ in range(3)]
    frames = [own.assign(ill=chance.choice(["a", "b", "c"], 60)) for own in frames]
    result = train(frames, rounds=50, patience=2)
    assert result.facts["rounds"] == result.facts["kept_round"] + 2 < 50
    assert any("trivial baseline" in text for text in result.warnings)


def test_momentum_changes_all_rounds_but_the_first():
    plain, pushed = (
        frame_of(train(rounds=2, server_momentum=momentum), "rounds").log_loss
        for momentum in (None, 0.9)
    )
    assert list(plain == pushed) == [True, False]


def test_stored_totals_give_the_same_model_on_every_machine():
    settings = ALGORITHM.make(
        "ill", hidden=[3], rounds=3, server_momentum=0.5, optimizer="scaffold"
    )
    check_golden("fedavg", ALGORITHM, settings, PATIENTS, rules=AVERAGING, is_exact=False)


def verify_without_torch(folder):
    """In a process that can import no part of PyTorch, and knows no base."""
    code = (
        "import sys; sys.modules.update(dict.fromkeys(['torch', 'transformers', 'peft']))\n"
        "from compute.verify.study import verify_study\n"
        "found = verify_study(sys.argv[1])\n"
        "assert not found.differences, found"
    )
    subprocess.run([sys.executable, "-c", code, folder], cwd=ROOT, check=True)


def test_too_few_held_back_rows_hide_the_losses_too():
    result = train(rules=replace(AVERAGING, cohort_min=200), rounds=2)
    assert not result.tables["rounds"].rows
    assert result.facts["held_rows"] is None


@pytest.mark.parametrize(
    ("rules", "options", "words"),
    [
        ([AVERAGING, WILLING, AVERAGING], {}, "model_disclosive.*--allow-averaging"),
        (AVERAGING, {"publish": True}, "model_disclosive.*--allow-publishing"),
        (AVERAGING, {"hidden": [4000, 3000]}, "model_too_large.*12,000,000"),
        (AVERAGING, {"rate": 1000}, "training_diverged"),
        (AVERAGING, {"module": CNN}, "module_not_allowed"),
    ],
)
def test_a_study_that_cannot_work_says_why(rules, options, words):
    with pytest.raises(Invalid, match=words):
        train(rules=rules, **options)


def test_sites_that_plan_different_networks_stop(monkeypatch):
    plan = planned.MarkNetwork.plan
    monkeypatch.setattr(planned.MarkNetwork, "plan", lambda s, r: plan(s, r) + bytes(r.site))
    with pytest.raises(Invalid, match="networks_differ"):
        train()


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"model": "mlp", "epsilon": 1}, "--epsilon cannot be combined with a neural network"),
        ({"model": "mlp", "depth": 3}, "--depth cannot"),
        ({"model": "mlp", "class_weight": "balanced"}, "--class-weight cannot"),
        ({"model": "mlp", "goal": "poisson"}, "--goal poisson"),
        ({"model": "mlp", "rounds": 2001}, "--rounds takes 1 to 2,000"),
        ({"model": "mlp", "optimizer": "lion"}, "--optimizer takes sgd, adam or scaffold"),
        ({"model": "mlp", "optimizer": "scaffold", "momentum": 0.9}, "--momentum is only"),
        ({"module": CNN, "function": "a:b", "optimizer": "scaffold"}, "--function trains"),
        ({"start_from": 7}, "--start-from takes the folder"),
        ({"model": "mlp", "rate": 0}, "--rate"),
        ({"model": "mlp", "server_momentum": 1}, "--server-momentum"),
        ({"model": "mlp", "server_momentum": float("nan")}, "--server-momentum"),
        ({"model": "mlp", "lora_rank": 4}, "--lora-rank"),
        ({"model": "mlp", "base": "a/b", "text": "note"}, "only with --model lora"),
        ({"model": "trees", "hidden": [4]}, "--model mlp"),
        ({"server_momentum": 0.9}, "--server-momentum is for a neural network"),
        ({"base": "a/b", "epochs": 2}, "--epochs is for a neural network"),
        ({"module": "no path"}, "--module takes"),
        ({"module": CNN, "model": "mlp"}, "leave out --model"),
        ({"model": "lora"}, "needs --base"),
        ({"model": "lora", "base": "a/b"}, "no chats"),
    ],
)
def test_options_that_do_not_apply_are_refused_by_name(options, words):
    with pytest.raises(Invalid, match=f"wish_malformed.*{words}"):
        order_options(options)


def test_the_python_function_keeps_its_own_options_apart():
    with pytest.raises(Invalid, match="`depth` cannot"):
        study.train(PATIENTS, label="ill", model="mlp", depth=2, budget="1", quiet=True)


def order_options(options):
    kind, asked = choose_kind("train", {"label": "ill", **options})
    return order_study(kind, **asked)


def test_lora_takes_only_an_encoder_of_texts(tmp_path):
    encoder = write_pretrained(tmp_path / "bert", BERT)
    for base, more, words in (
        (write_pretrained(tmp_path / "llama"), {}, "learns no chats"),
        (write_image_model(tmp_path / "dino", DINOV2), {}, "not for images"),
        (encoder, {"max_tokens": 129}, "--max-tokens can be at most 128"),
        (encoder, {"lora_layers": 3}, "--lora-layers"),
        (encoder, {"group": "sex"}, "--group cannot"),
    ):
        with pytest.raises(Invalid, match=words):
            order_options({"model": "lora", "base": base, "text": "note", **more})


def test_the_folder_of_an_mlp_can_be_verified_and_published(tmp_path):
    rules = replace(WILLING, allows_averaging=True)
    saved, _ = save_training(tmp_path / "mlp", rules=rules, kind="fedavg", publish=True)
    found = verify_study(saved.folder)
    assert (found.differences, found.steps) == ((), 0)
    assert read_statement(saved.folder)[0].model.layers == (5, 64, 2)
    assert "Loss on held-back rows, by round" in (saved.folder / "report.html").read_text()
    assert (saved.folder / "model.onnx").is_file()


@needs_torch
def test_a_module_gets_an_array_as_it_is_and_is_verified_without_pytorch(tmp_path):
    asked = {"label": "y", "module": CNN, "rounds": 3, "epochs": 4, "server_momentum": 0.5}
    frames = [bars(rows, rows) for rows in (40, 120, 200)]
    sites = sites_of(frames, ALGORITHM.make(**asked), modules=frozenset({CNN}))
    folder = tmp_path / "cnn"
    save_training(folder, sites, kind="fedavg", rules=AVERAGING, **asked)
    assert load_model(folder, allow_modules=[CNN]).score(bars(), bars().y) > 0.9
    verify_without_torch(folder)


@needs_torch
@pytest.mark.parametrize(
    ("frames", "words"),
    [
        (PATIENTS, r"module_broken.*\(RuntimeError; the site's log.*gets \(rows, 5\)"),
        ([bars().assign(column_3=200.0)] * 2, "study_column_unfit.*±127"),
    ],
)
def test_a_module_that_does_not_fit_the_rows_is_refused(frames, words):
    settings, kept = ALGORITHM.make(frames[0].columns[-1], module=CNN), {}
    with pytest.raises(Invalid, match=words):
        train_allowed(frames, settings, modules=frozenset({CNN}), keep=kept.__setitem__)
    assert (b"Traceback" in kept.get("error", b"")) == words.startswith("module_broken")


@needs_torch
def test_a_mask_stays_and_values_that_fixed_point_cannot_hold_are_named():
    def train_module(name):
        module = f"tests.compute.torch_nets:{name}"
        settings = ALGORITHM.make("y", module=module, rounds=2)
        return train_allowed([bars(100, 1), bars(100, 2)], settings, modules=frozenset({module}))

    assert "All values of 'small' are zero" in " ".join(train_module("extremes").warnings)
    assert "All values" not in " ".join(train_module("cnn").warnings)
    with pytest.raises(Invalid, match=r"module_misfit: .* in 'small'"):
        train_module("infinite_start")


@needs_peft
def test_lora_learns_texts_and_is_verified_without_its_base(tmp_path):
    # No other test has opened a base with this id.
    base = str(write_pretrained(tmp_path / "bert", BERT | {"max_position_embeddings": 83}))
    notes = [f"{'zzzz zz' if n % 2 else 'aaaa aa'} {n}" for n in range(150)]
    texts = pd.DataFrame({"note": notes, "ill": np.resize(["no", "yes"], 150)})
    asked = {"label": "ill", "model": "lora", "base": base, "text": "note", "rounds": 2}
    asked |= {"epochs": 6, "lora_rank": 2, "optimizer": "adam", "rate": 0.01}
    settings, frames = ALGORITHM.make(**asked), [texts[:20], texts[20:60], texts[60:]]
    with pytest.raises(Invalid, match="base_not_allowed"):
        train_allowed(frames, settings)
    sites, folder = sites_of(frames, settings, bases=AllowedBases((base,))), tmp_path / "lora"
    save_training(folder, sites, kind="fedavg", rules=AVERAGING, **asked)
    assert load_model(folder).score(texts, texts.ill) > 0.95
    assert json.loads((folder / "adapter_config.json").read_text())["r"] == 2
    assert (folder / "base.txt").read_text() == base
    os.rename(base, tmp_path / "gone")
    verify_without_torch(folder)
