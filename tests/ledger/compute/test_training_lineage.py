"""The terms of datasets bind a training, and its model gets a record."""

from dataclasses import replace

import pytest

from p2p_aios.codec.versions import version_of
from p2p_aios.ledger.compute.trainings.lineage import ListDatasetTrainings, list_dataset_trainings
from p2p_aios.types.compute import CancelJob
from p2p_aios.types.datasets import DataUse, Purpose, Use, UseTerms
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.model_records import PublishTraining
from tests.ledger.compute.trainings import ORDER, Played, training_world
from tests.ledger.datasets.test_datasets import read, register
from tests.ledger.world import ALICE, BOB, PARAMS, cid

ETHICS, REFUSED = Use.ETHICS_APPROVAL_REQUIRED, "use_not_allowed"


def publishing(training):
    return PublishTraining("model", ModelSpec(ModelKind.LINEAR, (3, 2)), cid("w"), None, training)


def listed(world, *asked):
    return list_dataset_trainings.answer(world.state, PARAMS, ListDatasetTrainings(*asked))


@pytest.mark.parametrize(
    ("owner", "terms", "purpose", "code"),
    [
        (BOB, UseTerms((Use.RESEARCH,)), Purpose.RESEARCH, "ok"),
        (BOB, UseTerms((Use.RESEARCH,)), Purpose.COMMERCIAL, REFUSED),
        (BOB, UseTerms((Use.PUBLICATION_REQUIRED, Use.RESEARCH)), Purpose.RESEARCH, REFUSED),
        (BOB, UseTerms((Use.RESEARCH,), until=0), Purpose.RESEARCH, REFUSED),
        (BOB, UseTerms((Use.RESEARCH,), (ALICE.address,)), Purpose.RESEARCH, REFUSED),
        (BOB, UseTerms((Use.HEALTH_RESEARCH,)), Purpose.HEALTH_RESEARCH, REFUSED),
        (BOB, UseTerms((ETHICS, Use.RESEARCH)), Purpose.RESEARCH, REFUSED),
        (ALICE, UseTerms((Use.HEALTH_RESEARCH,)), Purpose.COMMERCIAL, "ok"),
        (ALICE, UseTerms((Use.RESEARCH,), (BOB.address,)), Purpose.RESEARCH, REFUSED),
    ],
)
def test_the_terms_must_allow_the_use_and_its_readers(owner, terms, purpose, code):
    world = training_world()
    id = register(world, owner, "data", terms=terms)
    world.blocks(PARAMS.epoch_blocks if terms.until == 0 else 0)
    assert world.do((ALICE, replace(ORDER, data=DataUse((id,), purpose, (ETHICS,))))) == (code,)
    assert len(listed(world, id)) == (code == "ok")


def test_a_training_keeps_its_dataset_and_is_listed_once():
    world = training_world()
    use = DataUse((id := register(world, BOB, "data"),), Purpose.RESEARCH)
    before, first = read(world, id), Played(world, data=use)
    world.do((ALICE, CancelJob(first.id)))
    first.pass_part()
    assert world.do((ALICE, ORDER)) == (REFUSED,)
    second = Played(world, data=use, attempt=1)
    Played(world, data=use)
    assert [entry.training.id for entry in listed(world, id)] == [second.id, first.id]
    assert listed(world, id, None, 1) + listed(world, id, second.id) == listed(world, id)
    assert read(world, id) == before


def test_only_the_submitter_publishes_a_passed_training_and_only_once():
    world = training_world()
    id = register(world, BOB, "data")
    played = Played(world, data=DataUse((id,), Purpose.RESEARCH))
    action = publishing(played.id)
    assert world.do((BOB, publishing(id)), (ALICE, action)) == ("unknown_job", "model_untrained")
    for _ in range(3):
        played.pass_part()
    assert world.do((BOB, action), (ALICE, action)) == ("not_submitter", "ok")
    assert world.do((ALICE, action)) == ("already_published",)
    (entry,) = listed(world, id)
    assert entry.model.best == action.weights
    assert version_of(entry.model) <= 3, "AIOS 0.13.0 must be able to decode it"
