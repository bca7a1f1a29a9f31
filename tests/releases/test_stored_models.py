"""The model folders of each release still verify, and give what they gave then."""

import re
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from huggingface_hub import ModelCard

from compute.export.evaluation import count_rows, counted_shard
from compute.export.folder import write_model
from compute.export.manifest import VERSION
from compute.export.model import load_model
from compute.export.review import read_review
from compute.export.scoring import add_score, score_table
from compute.verify import lineage
from compute.verify.folder import verify_folder
from compute.verify.rounds import verify_settled_round
from p2p_aios.codec.cid import format_cid
from tests.releases.packing import missing
from tests.releases.trained.stored import RELEASES, unpacked
from tests.releases.trained.training import ROUNDS
from tests.releases.trained.uses import run_command, use_sdk

KINDS = {
    "open": (3, None),
    "noisy": (2, None),
    "masked": (3, 1),
    "shared": (4, 1),
    "grouped": (9, 3),
    "topics": (3, None),
    "shop": (2, None),
    "module": (2, None),
    "intents": (3, 1),
    "assistant": (2, None),
    "examined": (2, None),
    "child": (2, None),
    "numbered": (2, None),
    "imported": None,
    "bare": None,
}
"""The updates and the masked sums in each round of a folder. None if it has no rounds."""
ZONED_TABLES = {f"tables/odd-joined-{number}.csv" for number in (17, 18, 19)}
"""Their times have a zone, unlike those of the training. The releases took them for UTC."""


@pytest.fixture(scope="module", params=RELEASES)
def models(request, tmp_path_factory):
    with unpacked(request.param, tmp_path_factory.mktemp("models"), "models") as said:
        yield said


def test_the_archives_are_there():
    assert "a583132" in RELEASES


def test_there_is_a_folder_of_each_kind(models):
    def having(field: str) -> set[str]:
        shown = {name: models[name]["commands"][f"model show models/{name}"] for name in models}
        return {name for name in models if shown[name]["said"].get(field)}

    assert models.keys() == KINDS.keys()
    assert having("guarantee") >= {"noisy", "shared"}
    assert having("parent") >= {"child", "bare"}
    assert any(Path("models").glob("*/last.safetensors"))


@pytest.mark.parametrize("name", KINDS)
def test_a_folder_verifies_with_every_round(models, name, monkeypatch):
    repeated = []

    async def watched(*arguments):
        repeated.append(await verify_settled_round(*arguments))
        return repeated[-1]

    monkeypatch.setattr(lineage, "verify_settled_round", watched)
    verdict = run_command(f"verify model models/{name}")
    assert verdict["status"] == 0, verdict
    if name == "module":  # Its release kept silent about that.
        unchecked = verdict["said"]["unchecked"]
        unchecked.remove("the scores and the values of updates: they are not replayable")
    assert missing(models[name]["verdict"], verdict) == []
    expected = [KINDS[name]] * ROUNDS if KINDS[name] else []
    assert [(len(round.contributors), round.sums) for round in repeated] == expected
    assert name == "module" or all(round.result for round in repeated)


def copy_without_rounds(name, place):
    return shutil.copytree(f"models/{name}", place / name, ignore=shutil.ignore_patterns("rounds"))


@pytest.mark.parametrize(
    ("name", "old", "new"),
    [
        ("shared", r"ε = [\d.]+", "ε = 0.1"),
        ("open", r"[\d.]+ % \|", "99.0 % |"),
        ("intents", r"have accuracy [\d.]+", "have accuracy 99.0"),
        ("intents", "have accuracy", "have ε 0.1, accuracy"),
    ],
)
@pytest.mark.usefixtures("models")
def test_an_edited_card_fails(tmp_path, name, old, new):
    card = copy_without_rounds(name, tmp_path) / "README.md"
    card.write_text(re.sub(old, new, card.read_text()))
    (difference,) = verify_folder(card.parent).differences
    assert "README.md, line" in difference


@pytest.mark.usefixtures("models")
def test_a_swapped_adapter_fails(tmp_path):
    folder = copy_without_rounds("intents", tmp_path)
    (folder / "adapter_model.safetensors").rename(folder / "adapter_model.bin")
    gone, foreign = verify_folder(folder).differences
    assert "adapter_model.safetensors is missing" in gone
    assert "adapter_model.bin is no part" in foreign


@pytest.mark.parametrize(
    ("name", "pipeline", "words"),
    [
        ("intents", "text-classification", 'base_model: "tiny/encoder"'),
        ("assistant", "text-generation", "library_name: peft"),
        ("shop", "other", "ranking by popularity gives"),
        ("examined", "tabular-classification", "were not counted again"),
    ],
)
def test_its_models_get_the_card_of_today(models, tmp_path, name, pipeline, words):
    old = Path("models", name)
    review, best = read_review(old), load_model(old)
    task = review.proven.task.spec
    shard = counted_shard(task)
    counts = shard and count_rows(best, task, (old / "rounds" / format_cid(shard)).read_bytes())
    review = replace(review, manifest=replace(review.manifest, version=VERSION), counts=counts)
    write_model(tmp_path, review, best, load_model(old, last=True))
    shutil.copy(old / "proofs.cbor", tmp_path)
    if name != "examined":
        add_score(tmp_path, score_table(best, models[name]["table"]))
    assert verify_folder(tmp_path).differences == ()
    assert ModelCard.load(tmp_path / "README.md").data.pipeline_tag == pipeline
    assert words in (tmp_path / "README.md").read_text()


@pytest.mark.parametrize("name", KINDS)
def test_the_commands_give_what_they_gave(models, name):
    for line, result in models[name]["commands"].items():
        is_refused = not ZONED_TABLES.isdisjoint(line.split())
        expected = {"status": 1, "said": "cell_unfit"} if is_refused else result
        assert missing(expected, run_command(line)) == [], f"aios {line}"


@pytest.mark.parametrize("name", [name for name in KINDS if name != "module"])
def test_the_sdk_gives_what_it_gave(models, name):
    assert missing(models[name]["sdk"], use_sdk(name, models[name]["table"])) == []


def test_a_pytorch_module_gives_the_same_but_for_rounding(models):
    pytest.importorskip("torch")
    then, now = models["module"]["sdk"], use_sdk("module", models["module"]["table"])
    assert now["classes"] == then["classes"]
    assert now["metrics"]["loss"] == pytest.approx(then["metrics"]["loss"], abs=1e-4)
    np.testing.assert_allclose(now["probabilities"], then["probabilities"], atol=1e-4)
