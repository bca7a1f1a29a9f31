"""A model folder, after its chain is gone: it opens, and its proofs show each change."""

import json
import shutil
import subprocess
import sys
from dataclasses import replace

import numpy as np
import pytest
from safetensors.numpy import load_file, save_file

from compute.exact.parameters import write_parameters
from compute.export.card import write_card
from compute.export.descriptions import metrics_of
from compute.export.graph import encode_onnx
from compute.export.manifest import format_manifest, read_manifest
from compute.export.markup import plain
from compute.export.model import load_model
from compute.export.place import open_folder
from compute.export.proofs import read_proofs
from compute.export.review import read_review
from compute.export.scoring import add_score, score_table
from compute.export.weights import WeightsLayout
from compute.features.encoding import format_features
from compute.features.transform import transform
from compute.models.permission import allowing
from compute.models.pytorch.recipe import module_recipe
from compute.sdk.models import read_import
from compute.verify.folder import verify_folder
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, count_parameters
from p2p_aios.types.protection import NO_PROTECTION
from tests.compute.export.training import FEATURES, PLAN, SPEC, TEST, TRAIN, export
from tests.compute.features.samples import fit_features
from tests.rpc.world import BOB
from tests.sources import ROOT

pytestmark = pytest.mark.xdist_group("model_folder")


@pytest.fixture(scope="module")
def exported(tmp_path_factory):
    """The folder, and a checkpoint of its chain."""
    folder = tmp_path_factory.mktemp("exported") / "model"
    return folder, export(folder)


@pytest.fixture
def folder(exported, tmp_path):
    return shutil.copytree(exported[0], tmp_path / "model")


def change_manifest(folder, **changes):
    (folder / "model.json").write_bytes(format_manifest(replace(read_manifest(folder), **changes)))


def change_record(folder, **changes):
    change_manifest(folder, record=replace(read_manifest(folder).record, **changes))


def change_proofs(folder, **changes):
    (folder / "proofs.cbor").write_bytes(schema.encode(replace(read_proofs(folder), **changes)))


def test_best_and_last_weights_have_the_scores_of_the_chain(folder):
    manifest, labels = read_manifest(folder), TEST["plan"].to_numpy()
    assert (manifest.best.round, manifest.last.round, manifest.is_finished) == (1, 2, True)
    for last, weights in ((False, manifest.best), (True, manifest.last)):
        assert (
            load_model(folder, last=last).predict(TEST) == labels
        ).sum() == weights.score.correct
    card = (folder / "README.md").read_text()
    assert f"| 1 | {100 * manifest.best.score.correct / len(labels):.1f} % |" in card
    assert "No licence is given" in card
    assert (folder / "curve.png").read_bytes().startswith(b"\x89PNG")


def test_a_name_stays_text_in_the_card():
    assert plain("<b>|\x1b\n# a") == r"\<b\>\|\\x1b\\n\# a"


def test_other_tools_can_use_the_tensors(folder):
    tensors, x = load_file(folder / "model.safetensors"), transform(FEATURES, TEST)
    hidden = np.maximum(0, x @ tensors["layers.0.weight"].T + tensors["layers.0.bias"])
    logits = hidden @ tensors["layers.1.weight"].T + tensors["layers.1.bias"]
    assert (logits.argmax(axis=1) == load_model(folder).predict_proba(TEST).argmax(axis=1)).all()


def test_python_needs_no_event_loop(folder):
    program = (
        "import sys; from compute.export.model import load_model\n"
        "rows = [{'age': 20, 'town': 'Lima', 'joined': None}]\n"
        "print(*load_model(sys.argv[1]).predict(rows), {'trio', 'ray', 'onnx'} & set(sys.modules))"
    )
    said = subprocess.check_output([sys.executable, "-c", program, folder], cwd=ROOT, text=True)
    assert said == "=free set()\n"


def test_the_whole_training_is_repeated_offline(exported):
    folder, checkpoint = exported
    assert len(read_proofs(folder).handovers) == 2
    outcome = verify_folder(folder, None)
    assert (outcome.differences, outcome.rounds, outcome.trusts) == ((), 3, "genesis")
    assert outcome.has_proven_features
    assert verify_folder(folder, checkpoint).trusts == "checkpoint"
    (difference,) = verify_folder(folder, replace(checkpoint, chain_id=bytes(32))).differences
    assert "another chain" in difference


def test_proofs_without_a_way_from_the_genesis_say_so(folder, exported):
    change_proofs(folder, first=read_proofs(folder).handovers[-1].following, handovers=())
    assert (verify_folder(folder, None).differences, verify_folder(folder, None).trusts) == (
        (),
        "folder",
    )
    checkpoint = exported[1]
    assert verify_folder(folder, checkpoint).trusts == "checkpoint"
    later = replace(checkpoint, committee=replace(checkpoint.committee, epoch=9))
    assert verify_folder(folder, later).trusts == "checkpoint"
    assert "nothing ties these to a real chain" in verify_folder(folder).confirmed

    (member,) = later.committee.members
    members = (member, replace(member, public_key=BOB.public_key))
    renewed = replace(later, committee=replace(later.committee, members=members))
    assert "epoch 9" in verify_folder(folder, renewed).differences[0]
    outcome = verify_folder(folder, renewed, prove_again=lambda _: read_proofs(exported[0]))
    assert (outcome.trusts, outcome.differences) == ("checkpoint", ())


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def write_card_again(folder):
    (folder / "README.md").write_text(write_card(read_review(folder), load_model(folder), True))


def other_counts(folder):
    """With a card that fits them."""
    report = json.loads((folder / "report.json").read_text())
    report["counts"]["calibration"][0]["observed"] += 1
    (folder / "report.json").write_text(json.dumps(report))
    write_card_again(folder)


def test_what_is_harmless_or_unproven_is_named(folder):
    card = folder / "README.md"
    other_counts(folder)
    shutil.rmtree(folder / "rounds")
    card.write_bytes(card.read_bytes().replace(b"\n", b"\r\n"))
    (folder / ".git").mkdir()
    for name in (".DS_Store", ".gitattributes", "notes.md", ".git/config"):
        (folder / name).touch()
    outcome = verify_folder(folder)
    assert (outcome.differences, outcome.proven) == ((), read_manifest(folder))
    for words in (".DS_Store, .git, .gitattributes, notes.md", "lacks the test rows", "curve.png"):
        assert words in str(outcome.unchecked)


def test_an_older_version_hides_nothing(folder):
    change_manifest(folder, version=1)
    (folder / "model.onnx").write_bytes(encode_onnx(load_model(folder)))
    for name in ("report.json", "calibration.png"):
        (folder / name).unlink()
    assert "README.md, line 1," in verify_folder(folder).differences[0]
    write_card_again(folder)
    assert "the ε on the card is no guarantee" in verify_folder(folder).warnings[-1]


def other_weights(folder):
    """With a manifest that fits them."""
    manifest, parameters = read_manifest(folder), load_model(folder).parameters + 1
    (folder / "model.safetensors").write_bytes(WeightsLayout(manifest.tensors).encode(parameters))
    change_manifest(folder, best=replace(manifest.best, cid=cid_of(write_parameters(parameters))))


def other_score(folder):
    last = read_manifest(folder).last
    change_manifest(folder, last=replace(last, score=replace(last.score, correct=120)))


def other_committee(folder):
    first = read_proofs(folder).first
    members = (replace(first.members[0], weight=first.members[0].weight + 1),)
    change_proofs(folder, first=replace(first, members=members))


def other_state(folder):
    finality = read_proofs(folder).finality
    header = replace(finality.headers[0], proposer=BOB.address)
    change_proofs(folder, finality=replace(finality, headers=(header,)))


def append(path):
    path.write_bytes(path.read_bytes() + b"\0")


@pytest.mark.parametrize(
    ("change", "difference"),
    [
        (other_weights, "'best' is not as on the chain"),
        (other_score, "'last' is not as on the chain"),
        (lambda f: change_record(f, owner=BOB.address), "'record' is not as on the chain"),
        (lambda f: change_record(f, version=2), "'record' is not as on the chain"),
        (lambda f: change_manifest(f, task=None), "'task' is not as on the chain"),
        (lambda f: change_manifest(f, passes=1), "'passes' is not as on the chain"),
        (other_committee, "not that of the genesis"),
        (other_state, "certificate does not finalize"),
        (lambda f: change_manifest(f, task=bytes(32)), "proof of the task"),
        (lambda f: change_proofs(f, records=read_proofs(f).records[:-1]), "is missing"),
        (lambda f: append(f / "model.onnx"), "model.onnx does not follow"),
        (lambda f: (f / "model.onnx").unlink(), "model.onnx is missing"),
        (lambda f: (f / "README.md").unlink(), "README.md"),
        (lambda f: (f / "curve.png").unlink(), "curve.png"),
        (lambda f: append(f / "calibration.png"), "calibration.png was changed"),
        (lambda f: edit(f / "README.md", "no guarantee", "ε = 0.1"), "should be: Clip"),
        (lambda f: add_score(f, score_table(load_model(f), TRAIN)), "README.md, line"),
        (lambda f: edit(f / "report.json", '"predicted": 0', '"predicted": 1'), "proven score"),
        (other_counts, "report.json does not follow from the rows"),
        (lambda f: (f / "config.json").touch(), "config.json is no part"),
        (lambda f: (f / "vocab.txt").touch(), "vocab.txt is no part"),
        (lambda f: (f / "fairness.png").touch(), "fairness.png is no part"),
        (lambda f: shutil.copytree(f / "rounds", f / "onnx"), "is no part"),
        (lambda f: append(f / "proofs.cbor"), "proofs.cbor"),
        (lambda f: append(min((f / "rounds").iterdir())), "does not have this CID"),
        (lambda f: (f / "last.safetensors").unlink(), "last.safetensors"),
    ],
)
def test_a_change_is_a_difference(folder, change, difference):
    change(folder)
    assert difference in verify_folder(folder, None).differences[0]


def test_other_features_are_a_difference(folder):
    features = replace(FEATURES, label=replace(FEATURES.label, classes=("c", "b", "a")))
    (folder / "features.json").write_bytes(format_features(features))
    with pytest.raises(Invalid, match=r"features.json: it was changed"):
        load_model(folder)
    change_manifest(folder, features=features.cid)
    assert "'features' is not as on the chain" in verify_folder(folder, None).differences[0]


@pytest.mark.parametrize(
    "change",
    [
        lambda tensors: {name: t + 2.0**-30 for name, t in tensors.items()},
        lambda tensors: {name: t * np.nan for name, t in tensors.items()},
        lambda tensors: {name: t.astype(np.float16) for name, t in tensors.items()},
        lambda tensors: dict(list(tensors.items())[1:]),
    ],
)
def test_changed_weights_do_not_load(folder, change):
    save_file(change(load_file(folder / "model.safetensors")), folder / "model.safetensors")
    with pytest.raises(Invalid, match=r"model_folder_damaged.*model.safetensors"):
        load_model(folder)


@pytest.mark.parametrize("name", ["model.json", "features.json", "model.safetensors"])
def test_half_a_file_does_not_load(folder, name):
    (folder / name).write_bytes((folder / name).read_bytes()[:200])
    with pytest.raises(Invalid, match=f"model_folder_damaged.*{name}"):
        load_model(folder)


def test_a_newer_folder_says_so(folder):
    (folder / "model.json").write_text(json.dumps({"version": 6}))
    with pytest.raises(Invalid, match="model_folder_too_new"):
        load_model(folder)


def test_a_failed_export_leaves_all_as_it_was(folder):
    def fail(target):
        with open_folder(target, may_replace=True) as draft:
            (draft / "model.json").write_text("half")
            raise OSError(28, "full")

    for target in (folder, folder.with_name("new")):
        with pytest.raises(Unavailable, match="file_unwritable"):
            fail(target)
    assert list(folder.parent.iterdir()) == [folder]
    assert verify_folder(folder, None).differences == ()


def test_only_a_model_folder_is_replaced_and_only_on_request(folder):
    def write(target, may_replace):
        with open_folder(target, may_replace=may_replace) as draft:
            (draft / "README.md").write_text("mine")

    with pytest.raises(Invalid, match="has a model already"):
        write(folder, False)
    (folder / "notes.txt").write_text("mine")
    with pytest.raises(Invalid, match=r"also 'notes.txt'"):
        write(folder, True)
    with pytest.raises(Invalid, match="is a file"):
        write(folder / "notes.txt", True)
    (folder / "notes.txt").unlink()
    write(folder, True)
    assert [path.name for path in folder.parent.rglob("*")] == ["model", "README.md"]
    with pytest.raises(Invalid, match="no model folder"):
        write(folder, True)


def network():
    """A PyTorch module with the parameters of SPEC."""
    import torch

    inputs, hidden, outputs = SPEC.layers
    layers = torch.nn.Linear(inputs, hidden), torch.nn.ReLU(), torch.nn.Linear(hidden, outputs)
    return torch.nn.Sequential(*layers)


MODULE = "tests.compute.export.test_model_folder:network"
MODULE_SPEC = ModelSpec(
    ModelKind.TORCH, SPEC.layers[::2], SPEC.activation, MODULE, count_parameters(SPEC)
)


def test_a_module_never_runs_unless_it_is_allowed(folder):
    change_manifest(folder, model=MODULE_SPEC)
    with pytest.raises(Invalid, match="module_not_allowed"):
        load_model(folder, allow_modules=["other:Net"]).predict(TEST)


@pytest.mark.slow
@pytest.mark.parametrize("is_allowed", [False, True])
def test_a_pytorch_module(tmp_path, is_allowed):
    pytest.importorskip("torch")
    folder = tmp_path / "model"
    with allowing([MODULE]):
        export(folder, MODULE_SPEC, frozenset([MODULE] if is_allowed else []))
    names = network().state_dict() if is_allowed else ["parameters"]
    assert set(load_file(folder / "model.safetensors")) == set(names)
    assert not (folder / "model.onnx").exists()
    predictions = load_model(folder, allow_modules=[MODULE]).predict(TEST)
    assert (predictions == TEST["plan"].to_numpy()).sum() == read_manifest(
        folder
    ).best.score.correct
    assert verify_folder(folder, None).differences == ()


def test_a_regression_from_the_chain_to_its_card(tmp_path):
    features, folder = fit_features(TRAIN, "age").document, tmp_path / "model"
    spec = ModelSpec(ModelKind.MLP, (features.width, 8, 1), objective=Objective.REGRESSION)
    export(folder, spec, features=features, plan=replace(PLAN, learning_rate=10**7))
    errors = load_model(folder).predict(TEST) - TEST["age"].to_numpy()
    rmse, card = np.sqrt(np.nanmean(errors**2)), (folder / "README.md").read_text()
    assert metrics_of(read_manifest(folder).best)["rmse"] == pytest.approx(rmse, rel=1e-4)
    assert "| RMSE | R² | loss |" in card
    assert "noise 0.25: no guarantee." in card
    assert "ε" not in card
    (score,), squares = read_review(folder).scores(), errors[~np.isnan(errors)] ** 2
    assert score.baseline == pytest.approx(np.nanstd(TEST["age"].to_numpy()), rel=1e-4)
    margin = 1.96 * squares.std(ddof=1) / np.sqrt(len(squares)) * np.array([-1, 1])
    assert score.interval == pytest.approx(np.sqrt(squares.mean() + margin), rel=1e-4)
    outcome = verify_folder(folder, None)
    assert (outcome.differences, outcome.rounds) == ((), 3)


def normalized():
    import torch

    inputs, hidden, outputs = SPEC.layers
    layers = torch.nn.Linear(inputs, hidden), torch.nn.BatchNorm1d(hidden), torch.nn.ReLU()
    return torch.nn.Sequential(*layers, torch.nn.Linear(hidden, outputs))


@pytest.mark.slow
def test_plain_pytorch_opens_the_weights_of_a_recipe(tmp_path):
    torch, stored = pytest.importorskip("torch"), pytest.importorskip("safetensors.torch")
    path, folder = f"{__name__}:normalized", tmp_path / "model"
    with allowing([path]):
        spec, recipe = module_recipe(path, FEATURES.width, 3, Objective.CLASSIFICATION)
    with allowing([path], [recipe]):
        export(folder, spec, documents=[recipe], protection=NO_PROTECTION)
    assert verify_folder(folder, None).differences == ()
    module = normalized().eval()
    module.load_state_dict(stored.load_file(folder / "model.safetensors"))
    theirs = module(torch.from_numpy(transform(FEATURES, TEST)).float()).softmax(1).detach()
    ours = load_model(folder, allow_modules=[path]).predict_proba(TEST)
    np.testing.assert_allclose(theirs, ours, atol=1e-4)
    stored.save_file(module.state_dict(), folder / "model.safetensors")
    action, blobs = read_import(folder, None)
    assert (action.model, blobs[-1]) == (spec, recipe)
