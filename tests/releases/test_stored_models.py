"""The model folders of each release still verify, and give what they gave then."""

from pathlib import Path

import numpy as np
import pytest

from compute.verify import lineage
from compute.verify.rounds import verify_settled_round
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
    assert missing(models[name]["verdict"], verdict) == []
    expected = [KINDS[name]] * ROUNDS if KINDS[name] else []
    assert [(len(round.contributors), round.sums) for round in repeated] == expected
    assert name == "module" or all(round.result for round in repeated)


@pytest.mark.parametrize("name", KINDS)
def test_the_commands_give_what_they_gave(models, name):
    for line, result in models[name]["commands"].items():
        assert missing(result, run_command(line)) == [], f"aios {line}"


@pytest.mark.parametrize("name", [name for name in KINDS if name != "module"])
def test_the_sdk_gives_what_it_gave(models, name):
    assert missing(models[name]["sdk"], use_sdk(name, models[name]["table"])) == []


def test_a_pytorch_module_gives_the_same_but_for_rounding(models):
    pytest.importorskip("torch")
    then, now = models["module"]["sdk"], use_sdk("module", models["module"]["table"])
    assert now["classes"] == then["classes"]
    assert now["metrics"]["loss"] == pytest.approx(then["metrics"]["loss"], abs=1e-4)
    np.testing.assert_allclose(now["probabilities"], then["probabilities"], atol=1e-4)
