"""The folder of a training, and an adapted one: who opens them, and what their check finds."""

import json
import re
import shutil
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
from huggingface_hub import ModelCard

from compute.export.manifest import format_manifest, read_manifest
from compute.export.model import load_model
from compute.export.tabular import as_tabular, as_trained
from compute.hub.following import open_served_folder
from compute.sdk.studies import order_study
from compute.studies.model_folder import read_training, write_adapted
from compute.studies.result import ResultTable
from compute.verify.folder import verify_folder
from compute.verify.study import verify_study
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from tests.releases.old_program import Program
from tests.sources import ROOT
from tests.studies.trained import PATIENTS, WILLING, patients, save_training

pytestmark = pytest.mark.xdist_group("trained_folder")
MARKUP = "<img src=x>|[a](b)&"
FRAMES = [frame.rename(columns={"dose": MARKUP}) for frame in PATIENTS]
COMPARISON = ResultTable(("metric", "alone", "joint", "adapted"), [("auc", None, 0.8, 0.81)])
LATER_WORDS = {
    "shares of the classes in these rows": "frequencies of the classes in these rows",
    "Tuning of the trees": "How the trees were tuned",  # It also names the file of a picture.
    "model: ask its owners": "model: ask for its owners' leave",  # Page and card escape it.
}
LATER_CHECK = """
import json, sys
from compute.verify.legacy import wordings as earlier
from compute.verify.folder import verify_folder

def verify():
    return [verify_folder(name).differences for name in ("joint", "adapted", "forged")]

unlisted, phrases = verify(), {new: old for old, new in json.loads(sys.argv[1]).items()}
earlier.WORDINGS = (earlier.EarlierWording("today", phrases), *earlier.WORDINGS)
print(json.dumps([unlisted, verify()]))
"""


def adapt(parent, out, **options):
    joint = load_model(parent)
    model = as_trained(joint.features, replace(own := as_tabular(joint), bias=own.bias + 99))
    write_adapted(out, parent, model, COMPARISON, rows=200, method="A new bias.", **options)


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    root = tmp_path_factory.mktemp("trained")
    save_training(root / "joint", FRAMES, group="sex", depth=2)
    adapt(root / "joint", root / "adapted")
    FRAMES[0].to_csv(root / "new.csv", index=False)
    return root


@pytest.fixture
def root(saved, tmp_path, monkeypatch):
    monkeypatch.chdir(copy := shutil.copytree(saved, tmp_path / "copy"))
    return copy


@pytest.mark.parametrize("name", ["joint", "adapted"])
def test_it_is_a_model_like_the_others(root, run, name):
    assert len(run("model", "predict", name, "new.csv").out.splitlines()) == 201
    assert "AUC" in run("model", "score", name, "new.csv").out
    assert "parity" in run("model", "fairness", name, "new.csv", "--group", "sex").out
    assert "Alone, joint and adapted" in run("model", "show", name).out
    study = read_training(root / "joint").proven.record.id
    assert json.loads(run("model", "show", name, "--json").out)["study"] == study.hex()
    assert open_served_folder(root / name).manifest.study == study
    assert order_study("score", model=name).attachment


def test_commands_say_who_stands_behind_it(root, run):
    assert run("verify", "model", "joint").out.count("signed by") == 3
    assert "the folder has no steps" in run("verify", "study", "joint").out
    assert "nobody has signed" in run("verify", "model", "adapted").out
    assert "aios verify model" in run("verify", "study", "adapted").err
    assert "The sites state" in run("model", "fairness", "joint").out
    assert "unknown_report" in run("model", "fairness", "adapted").err
    with pytest.raises(Invalid, match="only on request"):
        verify_study(root / "joint", key=bytes(32))


@pytest.mark.parametrize("name", ["joint", "adapted"])
def test_changed_missing_and_foreign_files_fail_by_name(root, name):
    folder = root / name
    assert not verify_folder(folder).differences
    stored = {path: path.read_bytes() for path in folder.iterdir() if path.name != "model.json"}
    sources = [[path] for path in stored if path.suffix in (".json", ".cbor", ".safetensors")]
    for paths in (*sources, [path for path in stored if [path] not in sources]):
        for damage in (lambda path: path.write_bytes(stored[path][:-2] + b"!\n"), Path.unlink):
            for path in paths:
                damage(path)
            differences = str(verify_folder(folder).differences)
            assert [path for path in paths if path.name not in differences] == []
        for path in paths:
            path.write_bytes(stored[path])
    (folder / "steps").mkdir()
    for other in ("model.pkl", "last.safetensors", "steps/run.py", "gaps.svg", "notes.md"):
        (folder / other).touch()
    outcome = verify_folder(folder)
    assert len(outcome.differences) == 4
    assert "notes.md" in outcome.unchecked[0]


def forge(path, pattern=r"(AUC\D+)0\.\d+", forged=r"\g<1>0.999"):
    text, count = re.subn(pattern, forged, path.read_text(), count=1)
    assert count
    path.write_text(text)


def test_a_later_program_with_other_words_tells_honest_folders_from_forged_ones(root):
    later = shutil.copytree(ROOT / "compute", root / "later/compute")
    for old, new in LATER_WORDS.items():
        (path,) = (path for path in later.glob("studies/**/*.py") if old in path.read_text())
        path.write_text(path.read_text().replace(old, new))
    forge(shutil.copytree(root / "joint", root / "forged") / "README.md")
    told = Program(later.parent).run("-c", LATER_CHECK, json.dumps(LATER_WORDS))
    unlisted, (joint, adapted, forged) = json.loads(told)
    assert all(unlisted), "its words really differ"
    assert joint == adapted == []
    assert [difference.split()[0] for difference in forged] == ["forged/README.md"]


@pytest.mark.parametrize("page", ["report.html", "README.md"])
@pytest.mark.parametrize(
    "forgery",
    [(), ("Brier score", "Error rate"), ("has no ε", "has an ε"), (r"\Z", "The AUC is one.")],
    ids=["number", "label", "claim", "addition"],
)
def test_a_forged_page_fails_and_the_command_says_what_still_holds(root, run, page, forgery):
    forge(root / "joint" / page, *forgery)
    told, verdict = run("verify", "model", "joint"), run("verify", "study", "joint", "--json").json
    assert (told.code, "✓" in told.out, verdict["verified"]) == (1, False, False)
    assert f"✗ joint/{page}" in told.out
    assert "\nchecked: metrics.csv" in told.out
    assert "metrics.csv" in str(verdict["checked"])
    assert page not in str(verdict["checked"])


@pytest.mark.parametrize("name", ["study.json", "model.json"])
def test_no_statement_of_a_version_gets_a_forged_page_past_the_check(root, run, name):
    forge(root / "joint/report.html")
    manifest = json.loads((root / "joint" / name).read_text())
    for claim in (*({"version": n} for n in (None, 0, 1, 2, 3, 99)), {"wording": "0.13.0"}):
        (root / "joint" / name).write_text(json.dumps(manifest | claim))
        for command in ("study", "model"):
            told = run("verify", command, "joint")
            assert told.code != 0, claim
            assert "✓" not in told.out


def test_other_weights_do_not_pass_as_the_signed_ones(root):
    own = read_manifest(root / "adapted")
    for name in ("model.safetensors", "model.onnx", "xgboost.json"):
        shutil.copy(root / "adapted" / name, "joint")
    for manifest in (own, replace(own, adapted_from=None, has_proven_features=True)):
        (root / "joint/model.json").write_bytes(format_manifest(manifest))
        assert verify_folder("joint").differences
        assert "model.json" in verify_study("joint").differences[0]
    with pytest.raises(Invalid, match="does not follow from the signed result"):
        open_served_folder(root / "joint")


def test_card_and_page_say_the_same_and_names_stay_text(root):
    card, page = ModelCard.load(root / "joint/README.md"), (root / "joint/report.html").read_text()
    assert card.data.pipeline_tag == "tabular-classification"
    for words in ("Kept boosted", "same rows chose", "show single rows", "Tuning of the", "site-2"):
        assert words in card.text
        assert words in page
    assert "<img" not in page + card.text.replace("\\<", "")
    assert "<img src=x>" in "".join(ElementTree.parse("joint/importances.svg").getroot().itertext())


def test_an_adapted_folder_names_its_parent_and_cannot_replace_it(root):
    joint, card = read_manifest(root / "joint"), (root / "adapted/README.md").read_text()
    for words in (format_cid(joint.best.cid), joint.study.hex(), "Keep it at that site", "0.810"):
        assert words in card
    adapt(root / "joint", root / "adapted", may_replace=True)
    with pytest.raises(Invalid, match="signed result of a study"):
        adapt(root / "joint", root / "joint", may_replace=True)
    with pytest.raises(Invalid, match="an adapted model"):
        read_training(root / "adapted")


def test_a_card_without_trees_says_so_and_saved_steps_repeat_it(tmp_path):
    rules = replace(WILLING, allows_trees=False, allows_site_figures=False)
    frames = [frame[["dose", "sex"]] for frame in PATIENTS]
    saved, key = save_training(tmp_path, frames, label="dose", rules=rules, with_steps=True)
    card = (tmp_path / "README.md").read_text()
    assert all(words in card for words in ("Trees were skipped", "RMSE", "No groups"))
    assert not any(words in card for words in ("Trees were grown", "Alone, joint"))
    outcome = verify_study(tmp_path, key=key)
    assert (outcome.differences, outcome.steps) == ((), saved.steps - 3)


def test_a_private_card_claims_no_exact_count(tmp_path):
    save_training(tmp_path, kind="train-private", epsilon=8, public=patients(100, 9))
    card = (tmp_path / "README.md").read_text()
    assert all(words in card for words in ("ε = 8 and δ = 1e-06 for a row", "a noisy count"))
    assert not any(words in card for words in ("No noise", "least cell"))
    outcome = verify_folder(tmp_path)
    assert not outcome.differences
    assert "added the noise" in str(outcome.unchecked)
