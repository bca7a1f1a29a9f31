"""A model family from outside the packages: a forest of decision stumps.

It learns by counting, with no gradient, and predicts by looking up leaves. AIOS knows of it only by
an entry point.
"""

import json
import shutil
import sys
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Annotated, ClassVar

import httpx
import numpy as np
import pytest
import trio

from compute.answers.decisions import DecideSkill
from compute.answers.receipts import parse_receipt
from compute.exact.layout import NamedShape
from compute.exact.quantize import ONE, quantize
from compute.export.model import load_model
from compute.export.place import check_place
from compute.export.traits import ExportTraits
from compute.features.document import outputs_of
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_folder
from compute.models.family import ModelFamily
from compute.models.permission import allowing
from compute.models.recipe import ModelRecipe, decode_recipe, encode_recipe
from compute.models.registry import Family
from compute.planning.defaults import wished_training
from compute.planning.planner import Planner
from compute.planning.steps import plan_task
from compute.planning.taskfile import read_task
from compute.planning.wishes import TaskWishes, wrong_wish
from compute.sdk.answer_checks import verify_answer_offline
from compute.sdk.learning import write_task
from compute.sdk.models import export_model
from compute.verify.folder import verify_folder
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, RecipeTerms
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest
from tests.compute.export.training import TEST, TRAIN, data_of, play_round, register_worker
from tests.hub.serving import ROW, checked_output, open_hub
from tests.rpc.serving import serving
from tests.rpc.world import ALICE

STUMPS = Family(
    planner=f"{__name__}:PLANNER",
    number=1000,
    recipe=f"{__name__}:StumpsRecipe",
    model=f"{__name__}:open_model",
    export=f"{__name__}:traits_of",
    skills=f"{__name__}:skills_of",
)
CUTS = (-ONE, -ONE // 2, 0, ONE // 2, ONE)
"""Each input has a stump, which these divide into leaves."""


@dataclass(frozen=True)
class StumpsRecipe(ModelRecipe):
    FAMILY: ClassVar[int] = STUMPS.number
    inputs: Annotated[int, Range(1, 1000)]
    classes: Annotated[int, Range(2, 100)]

    def describe(self, document):
        work = self.inputs * self.classes
        terms, size = RecipeTerms(document, work, is_exact=True), work * (len(CUTS) + 1)
        return ModelSpec(ModelKind.RECIPE, (self.inputs, self.classes), size=size, recipe=terms)


def open_model(recipe, terms):
    return Stumps(recipe.describe(terms.document))


class Stumps(ModelFamily):
    title = "forest of stumps"

    def __init__(self, spec):
        self.spec, self.shape = spec, (spec.layers[0], len(CUTS) + 1, spec.layers[1])

    def tensors(self):
        return (NamedShape("leaves", self.shape),)

    def initial(self, _seed):
        return np.zeros(self.spec.size, np.int32)

    def train(self, _plan, base, data, _seeds, _dp_sgd):
        """Half of the way to the log-likelihood of each leaf, given the class."""
        counts = np.ones((len(data), *self.shape), np.float32)
        for own, rows in zip(counts, data, strict=True):
            np.add.at(own, (*self.leaves(quantize(rows.x)), rows.y[:, None]), 1)
        logs = np.log(counts / counts.sum(axis=2, keepdims=True)).reshape(len(data), -1)
        return ((base / ONE + logs) / 2).astype(np.float32)

    def outputs(self, parameters, x):
        sums = parameters.reshape(self.shape)[self.leaves(x)].sum(axis=1, dtype=np.int64)
        return (sums - sums.max(axis=1, keepdims=True)).clip(-127 * ONE).astype(np.int32)

    def leaves(self, x):
        return np.arange(x.shape[1]), np.searchsorted(CUTS, x)


def make_model(features, _rows, _wishes):
    classes, objective = outputs_of(features)
    if objective is not Objective.CLASSIFICATION:
        raise wrong_wish("model", "stumps is for classes")
    blob = encode_recipe(recipe := StumpsRecipe(features.width, classes))
    return recipe.describe(cid_of(blob)), (blob,)


def choose_training(_model, _recipes, _x, _rows, wishes):
    return replace(wished_training(wishes), rounds=wishes.rounds or 2)


PLANNER = Planner(make_model, training=choose_training, describe_training=lambda _: ())


def traits_of(_family, _features):
    def files(parameters, _):
        return {"stumps.json": json.dumps({"cuts": CUTS, "leaves": parameters.tolist()}).encode()}

    return ExportTraits(files, use="Add up the leaves in `stumps.json`.")


class VoteSkill(DecideSkill):
    def __init__(self, model):
        super().__init__(model)
        self.description = "Lets the stumps vote."


def skills_of(model):
    return [VoteSkill(model)]


@contextmanager
def installed(folder, **families):
    """What pip leaves of a package with these entry points."""
    (info := folder / f"{folder.name}-1.dist-info").mkdir()
    lines = [f"{name} = {__name__}:{value}" for name, value in families.items()]
    (info / "entry_points.txt").write_text("\n".join(["[aios.families]", *lines]))
    sys.path.append(str(folder))
    try:
        yield
    finally:
        sys.path.remove(str(folder))


@pytest.fixture(scope="module", autouse=True)
def package(tmp_path_factory):
    with installed(tmp_path_factory.mktemp("stumps"), stumps="STUMPS"):
        yield


def plan(**wishes):
    wishes = TaskWishes(**{"model": "stumps", "protection": "none"} | wishes)
    return plan_task(TRAIN, TEST, "plan", [TRAIN.num_rows], wishes)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    planned, path = plan(), tmp_path_factory.mktemp("trained") / "model"

    async def train():
        async with serving() as served, Client(served.url) as client:
            await register_worker(solo := served.backend)
            for blob in planned.uploads:
                solo.blobs.put(blob)
            (task,) = await solo.act((ALICE, planned.task))
            with allowing((), planned.uploads):
                for number in range(planned.task.rounds):
                    await play_round(solo, task, number, data_of(planned.features, TRAIN))
            await export_model(client, task, path, with_rounds=True)

    trio.run(train)
    return path


def test_it_is_planned_by_its_name_with_its_own_defaults():
    planned = plan()
    size = planned.task.model.size
    assert f"model: forest of stumps, {size} parameters (--model)" in planned.choices
    assert "optimizer" not in str(planned.choices)
    assert "optimizer: adam" in str(plan(model="linear").choices)
    assert (planned.task.rounds, plan(rounds=5).task.rounds) == (2, 5)


def test_its_own_test_rows_add_no_score_that_its_card_may_not_have(monkeypatch):
    planner = replace(PLANNER, round_rows=lambda model, _, shard, __: (model, shard, None))
    monkeypatch.setattr("compute.planning.planner.load_part", lambda _: planner)
    request = TrainingRequest((TRAIN,), "plan", TaskWishes(model="stumps"), TEST)
    assert prepare_training(request, print).test is None


def test_a_task_file_names_it(tmp_path):
    wishes, file = TaskWishes(model="stumps", protection="none"), tmp_path / "task.toml"
    write_task(file, TRAIN, "plan", wishes, test=TEST)
    assert read_task(file).task.model == plan().task.model
    file.write_text(file.read_text().replace('kind = "stumps"', 'depth = 2\nkind = "stumps"'))
    with pytest.raises(Invalid, match="takes only kind"):
        read_task(file)


def test_it_has_learned_and_predicts(folder):
    labels = np.array(TEST["plan"].to_pylist())
    commonest = np.unique(labels, return_counts=True)[1].max() / len(labels)
    assert (load_model(folder).predict(TEST) == labels).mean() > commonest + 0.2


def test_its_card_its_file_and_its_rounds_are_verified(folder, tmp_path):
    card, verified = (folder / "README.md").read_text(), verify_folder(folder)
    assert "Forest of stumps, with" in card
    assert "Add up the leaves in `stumps.json`." in card
    assert "### Confusion matrix" in card
    assert (verified.differences, verified.rounds) == ((), 2)
    check_place(folder, may_replace=True)
    copy = shutil.copytree(folder, tmp_path / "copy")
    (copy / "stumps.json").write_text("{}")
    (difference,) = verify_folder(copy).differences
    assert "stumps.json does not follow from the weights" in difference


async def test_the_hub_serves_it_with_a_receipt(folder):
    served = open_served_folder(folder)
    async with (
        open_hub([HubAgent("plans", ALICE, served)]) as url,
        httpx.AsyncClient(base_url=url, trust_env=False, timeout=60) as http,
    ):
        assert "Lets the stumps vote." in (await http.get("/agents/plans")).text
        receipt = (await http.post("/agents/plans", json={"arguments": ROW})).json()["receipt"]
    assert checked_output(receipt, served)["decision"] == served.model.predict([ROW])[0]
    assert verify_answer_offline(parse_receipt(receipt), folder).differences == ()


@pytest.mark.parametrize(
    "wishes", [{"protection": "default"}, {"protection": None, "epsilon": 1.0}]
)
def test_it_promises_no_privacy_that_it_does_not_give(wishes, folder):
    with pytest.raises(Invalid, match="protection_impossible"):
        plan(**wishes)
    with pytest.raises(Invalid, match="protection_impossible"):
        Stumps(load_model(folder).family.spec).check_protectable()


def test_a_machine_without_a_family_says_what_it_lacks():
    with pytest.raises(Invalid, match=r"recipe_too_new.*1001.*install the package"):
        decode_recipe(cbor.encode([1, 1001, b"ferns"]))
    with pytest.raises(Invalid, match=r"wish_malformed.*logistic, stumps"):
        plan(model="ferns")


RESERVED, RIVAL = replace(STUMPS, number=2), replace(STUMPS, number=1002)
TORN = replace(RIVAL, export="absent:traits_of")


@pytest.mark.parametrize(
    ("name", "value"),
    [*(("ferns", value) for value in ("ABSENT", "CUTS", "RESERVED", "TORN")), ("stumps", "RIVAL")],
)
def test_a_wrong_registration_is_refused_and_leaves_built_in_models_alone(name, value, tmp_path):
    with installed(tmp_path, **{name: value}):
        with pytest.raises(Invalid, match="plugin_broken"):
            plan(model=name)
        assert plan(model="linear").task.model.kind is ModelKind.LINEAR
