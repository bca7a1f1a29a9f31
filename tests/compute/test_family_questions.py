"""Code asks a model's family for what it needs, and not which family that is."""

import re
import subprocess
import sys
from collections import Counter

from compute.models.registry import FAMILIES, load_part
from tests.sources import PACKAGES, ROOT, python_files, shown

QUESTION = re.compile(
    r"\b(tokens_of|basket_of|pretrained_of|is_recommender|family\.recipe_of)\("
    r"|\b(is|not|in|case) \(?ModelKind\.[A-Z]|[=!]= ModelKind\.|\bwishes\.(base|module|per)\b"
    r"|isinstance\(.*\b(Lora|Module|RecipeModule|Dense)(Recipe|Family)"
)
OWN_CODE = (
    "compute/families/",
    "compute/models/dense.py",
    "compute/exact/forward.py",
    "compute/fitting/neural/lora.py",
    "compute/answers/language.py",
    "compute/export/recommending.py",
    "compute/export/tabular.py",
    "compute/sdk/pretrained.py",
    "compute/studies/kinds/score/images.py",
)
"""Each serves one family."""
ALLOWED = {
    "released rules, which validators must agree on": {
        "compute.features.encoding": 3,
        "compute.features.model_fit": 4,
        "compute.verify.judge": 2,
        "p2p_aios.ledger.fairness.chapter": 1,
        "p2p_aios.ledger.learning.groups": 2,
        "p2p_aios.ledger.learning.seating": 1,
        "p2p_aios.types.answers": 1,
        "p2p_aios.types.model": 11,
        "p2p_aios.types.workload": 6,
    },
    "they choose the family, or the kind of input": {
        "compute.export.model": 1,
        "compute.features.chats": 1,
        "compute.features.document": 2,
        "compute.features.transform": 2,
        "compute.models.opening": 2,
        "compute.planning.planner": 5,
        "compute.planning.taskfile": 1,
    },
    "they fetch, allow or wait for a pretrained base, whatever its family": {
        "compute.formats.trained.model": 1,
        "compute.planning.training_job.trials": 1,
        "compute.sdk.learning": 4,
        "compute.studies.scoring.attachment": 1,
        "compute.verify.answers": 1,
        "p2p_aios.cli.learn.submitting": 1,
        "p2p_aios.node.work.panel": 1,
        "p2p_aios.types.batches": 1,
        "testnet.lab.attack.play": 1,
        "testnet.trials.training_network": 1,
        "testnet.trials.training": 1,
    },
    "they check that a given model is the network of a study": {
        "compute.studies.kinds.fedavg.start": 3,
        "compute.studies.kinds.fedavg.unfinished": 1,
    },
    "they provide for version 1 of the exact pass": {
        "compute.planning.defaults": 1,
    },
    "the start and the steps of dense models under a guarantee": {
        "compute.planning.defaults": 1,
        "compute.planning.public_start": 2,
        "compute.planning.trials": 1,
    },
    "they check options, or keep the rows of a user together": {
        "compute.planning.checks": 1,
        "compute.planning.persons": 2,
        "compute.planning.plan": 1,
        "compute.planning.reading": 6,
        "compute.planning.request": 1,
        "compute.planning.steps": 1,
        "compute.sdk.learning": 1,
        "compute.studies.scoring.attachment": 1,
        "p2p_aios.cli.learn.files": 1,
        "p2p_aios.cli.testnet.train": 1,
        "testnet.trials.request": 1,
    },
}
"""Most lines that may ask, by reason and module."""


def test_only_the_listed_places_ask_for_the_kind_of_a_model():
    asking = Counter(
        shown(path).removesuffix(".py").replace("/", ".")
        for path in python_files(*PACKAGES)
        if not shown(path).startswith(OWN_CODE)
        for line in path.read_text().splitlines()
        if QUESTION.search(line)
    )
    assert asking["p2p_aios.types.workload"]
    assert not asking - sum(map(Counter, ALLOWED.values()), Counter())


def test_a_recipe_has_the_number_of_its_family():
    numbered = [family for family in FAMILIES.values() if family.recipe]
    assert [load_part(family.recipe).FAMILY for family in numbered] == [1, 2, 3, 4]
    assert [family.number for family in numbered] == [1, 2, 3, 4]


def test_no_family_or_exporter_is_loaded_before_it_is_used():
    code = "import sys, testnet.trials.training, compute.answers.engine; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).split()
    assert "compute.models.registry" in loaded
    assert not {"onnx", "ml_dtypes", "matplotlib"} & set(loaded)
    lazy = ("compute.families", "compute.models.lora", "compute.models.pytorch")
    assert [name for name in loaded if name.startswith(lazy)] == []
