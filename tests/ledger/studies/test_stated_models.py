"""A record names a study only with the weights and figures that all its sites have stated."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.contracts import readings
from p2p_aios.ledger.learning.models import get_model
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.queries import get_study
from p2p_aios.types.studies import StudyStatus
from p2p_aios.units import ZERO_HASH
from tests.ledger.studies.sites import RESULT, publishing
from tests.ledger.studies.test_studies import A, B, C, Consortium
from tests.ledger.world import ALICE, World, cid


@pytest.fixture
def world():
    world = Consortium()
    world.advance(3)
    return world


def state(world, *sites):
    commitment = publishing(world.id).statement.commitment
    world.do(*((site, replace(world.due(site), statement=commitment)) for site in sites))


def test_only_the_submitter_publishes_only_what_all_have_stated_and_only_once(world):
    action = publishing(world.id)
    true = action.statement
    state(world, A, B)
    assert world.refusal(ALICE, action).code == "publishing_not_agreed"
    state(world, C)
    for false in (
        replace(true, weights=cid("other")),
        replace(true, features=cid("other")),
        replace(true, model=replace(true.model, layers=(5, 3))),
        replace(true, stated=replace(true.stated, metrics=())),
        replace(true, stated=replace(true.stated, guarantee=None)),
        replace(true, salt=RESULT),
    ):
        refusal = world.refusal(ALICE, replace(action, statement=false))
        assert refusal.code == "publishing_not_agreed"
    assert world.refusal(A, action).code == "not_submitter"
    assert world.refusal(ALICE, replace(action, name="7")).code == "name_malformed"
    before = world.read(get_study, world.id)
    world.last_id(ALICE, action)
    assert world.read(get_study, world.id) == replace(before, model=1) != before
    assert world.refusal(ALICE, action).code == "already_published"


@pytest.mark.parametrize(("others", "status"), [((), "DONE"), ((B, C), "DISAGREED")])
def test_one_site_without_a_statement_prevents_it(world, others, status):
    world.turns(*(site for site in (A, B, C) if site not in others))
    state(world, *others)
    assert world.study.status is StudyStatus[status]
    assert world.refusal(ALICE, publishing(world.id)).code == "publishing_not_agreed"


def test_contracts_cannot_tell_it_from_an_import(world):
    state(world, A, B, C)
    action = publishing(world.id)
    world.block(
        *(
            world.transaction(ALICE, own, nonce=n, fee=10**9)
            for n, own in enumerate((action, action.as_import), 1)
        )
    )
    published, imported = (world.read(get_model, number) for number in (1, 2))
    assert published == replace(imported, number=1, version=1, stated=action.statement.stated)
    context = Mock(state=State(world.state))
    assert readings.model(context, 1) == readings.model(context, 2)
    assert readings.metric(context, 1, "auc") is None
    assert readings.privacy(context, world.id) is None


def test_it_needs_version_3_of_learning():
    older = (replace(e, version=2) if e.chapter == "learning" else e for e in FIRST_EDITIONS)
    assert World(chapters=tuple(older)).do((ALICE, publishing(ZERO_HASH))) == ("action_too_new",)
