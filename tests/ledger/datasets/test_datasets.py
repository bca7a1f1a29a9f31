"""Records of datasets: they form a chain, and their terms are kept."""

from dataclasses import replace
from typing import Any

import pytest

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.datasets.queries import (
    GetDataset,
    GetLineage,
    ListDatasets,
    get_dataset,
    get_lineage,
    list_datasets,
)
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.ledger.datasets.registration import check_use
from p2p_aios.ledger.learning.records import TASKS
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import value_of
from p2p_aios.ledger.state import State
from p2p_aios.types.contribution import Kind
from p2p_aios.types.datasets import (
    DatasetRegistered,
    DataUse,
    Purpose,
    RegisterDataset,
    Use,
    UseTerms,
    dataset_id,
)
from p2p_aios.units import Epoch, Hash
from tests.ledger.world import ALICE, BOB, PARAMS, WORKERS, Update, World, cid, make_task

OPEN = UseTerms((Use.NO_RESTRICTION,))


def record(name: str, **changes: Any) -> RegisterDataset:
    metadata = b'{"name": "%s"}' % name.encode()
    return replace(RegisterDataset(sha256(name.encode()), None, (), metadata, OPEN), **changes)


def register(world: World, sender: Any, name: str, **changes: Any) -> Hash:
    world.last_id(sender, record(name, **changes))
    (event,) = world.found(DatasetRegistered)
    return Hash(event.dataset)


def read(world: World, id: Hash) -> DatasetRecord:
    found = get_dataset.answer(world.state, PARAMS, GetDataset(id))
    assert found is not None
    return found


def test_eq_6_a_record_is_the_hash_of_all_that_it_says() -> None:
    """Content, earlier records, time, metadata."""
    world = World()
    first = register(world, ALICE, "first")
    second = register(world, ALICE, "second", previous=first)
    found = read(world, second)
    said = (
        found.owner,
        found.content,
        first,
        (),
        found.timestamp_ms,
        sha256(b'{"name": "second"}'),
    )
    assert dataset_id(*said) == second
    for place, other in enumerate(
        (BOB.address, found.metadata, None, (first,), found.timestamp_ms + 1, found.content)
    ):
        changed = [*said]
        changed[place] = other  # type: ignore[call-overload]
        assert dataset_id(*changed) != second  # type: ignore[arg-type]
    assert read(world, first).next == second


def test_lineage_leads_to_all_sources() -> None:
    world = World()
    raw, other = register(world, BOB, "raw"), register(world, ALICE, "other")
    clean = register(world, ALICE, "clean", sources=tuple(sorted((raw, other))))
    newer = register(world, ALICE, "newer", previous=clean, sources=(raw,))
    found = get_lineage.answer(world.state, PARAMS, GetLineage(newer))
    assert found is not None
    assert [each.id for each in found[:3]] == [newer, clean, raw]
    assert {each.id for each in found} == {newer, clean, raw, other}


def test_all_datasets_are_listed_in_pages_the_newest_first() -> None:
    world = World()

    def listed(*asked: Any) -> list[Hash]:
        found = list_datasets.answer(world.state, PARAMS, ListDatasets(*asked))
        assert found is not None
        return [each.id for each in found]

    assert listed() == []
    made = [register(world, owner, f"no. {i}") for i, owner in enumerate((ALICE, BOB, ALICE))]
    # A new version has a place of its own, and the old one stays.
    made.append(register(world, BOB, "newer", previous=made[1]))
    assert listed() == made[::-1]
    assert listed(None, 2) == made[:1:-1]
    assert listed(made[2], 100) == made[1::-1]
    assert listed(made[0]) == listed(Hash(bytes(32))) == []


def test_only_the_owner_replaces_a_dataset_and_only_once() -> None:
    world = World()
    first = register(world, ALICE, "first")
    assert world.do((BOB, record("mine", previous=first))) == ("not_the_owner",)
    register(world, ALICE, "second", previous=first)
    assert world.do((ALICE, record("third", previous=first))) == ("dataset_replaced",)
    assert world.do((ALICE, record("x", sources=(Hash(bytes(32)),)))) == ("unknown_dataset",)
    assert world.do((ALICE, record("x", sources=(first, first)))) == ("sources_malformed",)
    wrong = UseTerms((Use.NO_RESTRICTION, Use.RESEARCH))
    assert world.do((ALICE, record("x", terms=wrong))) == ("terms_malformed",)


def test_data_made_from_restricted_data_is_as_restricted() -> None:
    world = World()
    strict = UseTerms((Use.RESEARCH, Use.NON_COMMERCIAL), (BOB.address,), Epoch(9))
    source = register(world, ALICE, "source", terms=strict)
    for terms in (
        OPEN,
        replace(strict, codes=(Use.RESEARCH,)),
        replace(strict, users=None),
        replace(strict, users=tuple(sorted((ALICE.address, BOB.address)))),
        replace(strict, until=None),
        replace(strict, until=Epoch(10)),
    ):
        made = record("made", sources=(source,), terms=terms)
        assert world.do((BOB, made)) == ("terms_too_wide",)
    register(world, BOB, "made", sources=(source,), terms=strict)
    register(world, ALICE, "own", sources=(source,))


def test_nobody_gets_rid_of_the_terms_in_two_steps() -> None:
    """Neither by data made from one's own copy, nor by a new version of it, nor as its owner."""
    world = World()
    strict = UseTerms((Use.RESEARCH,), tuple(sorted((ALICE.address, BOB.address))))
    source = register(world, ALICE, "source", terms=strict)
    copy = register(world, BOB, "copy", sources=(source,), terms=strict)
    assert world.do((BOB, record("free", sources=(copy,)))) == ("terms_too_wide",)
    assert world.do((BOB, record("free", previous=copy))) == ("terms_too_wide",)
    hidden = register(world, BOB, "hidden", previous=copy, terms=replace(strict, users=()))
    state = State(world.state)
    for id in (copy, hidden):
        check_use(state, BOB.address, Epoch(5), DataUse((id,), Purpose.RESEARCH))
        with pytest.raises(Invalid, match="use_not_allowed"):
            check_use(state, BOB.address, Epoch(5), DataUse((id,), Purpose.COMMERCIAL))
    with pytest.raises(Invalid, match="sources_malformed"):
        check_use(state, BOB.address, Epoch(5), DataUse((copy, copy), Purpose.RESEARCH))


@pytest.mark.parametrize(
    ("terms", "purpose", "promises", "is_allowed"),
    [
        (OPEN, Purpose.COMMERCIAL, (), True),
        (UseTerms((Use.RESEARCH,)), Purpose.COMMERCIAL, (), False),
        (UseTerms((Use.RESEARCH,)), Purpose.HEALTH_RESEARCH, (), True),
        (UseTerms((Use.HEALTH_RESEARCH,)), Purpose.RESEARCH, (), False),
        (UseTerms((Use.NO_RESTRICTION, Use.NON_COMMERCIAL)), Purpose.COMMERCIAL, (), False),
        (UseTerms((Use.NO_RESTRICTION, Use.NON_COMMERCIAL)), Purpose.RESEARCH, (), True),
        (UseTerms((Use.NO_RESTRICTION, Use.RETURN_TO_OWNER)), Purpose.COMMERCIAL, (), False),
        (
            UseTerms((Use.NO_RESTRICTION, Use.RETURN_TO_OWNER)),
            Purpose.COMMERCIAL,
            (Use.RETURN_TO_OWNER,),
            True,
        ),
        (UseTerms((Use.NO_RESTRICTION,), ()), Purpose.RESEARCH, (), False),
        (UseTerms((Use.NO_RESTRICTION,), (BOB.address,)), Purpose.RESEARCH, (), True),
        (UseTerms((Use.NO_RESTRICTION,), None, Epoch(4)), Purpose.RESEARCH, (), False),
        (UseTerms((Use.NO_RESTRICTION,), None, Epoch(5)), Purpose.RESEARCH, (), True),
    ],
)
def test_terms_say_who_may_use_data_and_for_what(
    terms: UseTerms, purpose: Purpose, promises: tuple[Use, ...], is_allowed: bool
) -> None:
    world = World()
    ordered = replace(terms, codes=tuple(sorted(terms.codes)))
    use = DataUse((register(world, ALICE, "data", terms=ordered),), purpose, promises)
    check_use(State(world.state), ALICE.address, Epoch(5), use)
    if is_allowed:
        check_use(State(world.state), BOB.address, Epoch(5), use)
    else:
        with pytest.raises(Invalid, match="use_not_allowed"):
            check_use(State(world.state), BOB.address, Epoch(5), use)


def test_data_earns_by_the_tasks_that_use_it() -> None:
    """And the orderer gets no more for work of its own than without data."""
    world, updates = World(), [Update(each, cid(each.address.hex())) for each in WORKERS]
    world.register_workers()
    strict = UseTerms((Use.NO_RESTRICTION,), ())
    secret, data = register(world, BOB, "secret", terms=strict), register(world, BOB, "data")
    use = DataUse((data,), Purpose.COMMERCIAL)
    assert world.do((ALICE, make_task(data=DataUse((secret,), use.purpose)))) == (
        "use_not_allowed",
    )
    task = world.last_id(ALICE, make_task(data=use))
    world.block()
    world.train(task, 0, updates)
    world.settle(task, 0)
    assert read(world, data).uses == 1
    state = State(world.state)
    found = contribution_of(state, BOB.address).scores
    (score,) = found
    assert score.kind is Kind.DATA
    value = sum(
        score.value
        for worker in WORKERS
        for score in contribution_of(state, worker.address).scores
        if score.kind is Kind.UPDATES
    )
    price = state.require(TASKS, task).round_price
    terms = PARAMS.contributions[Kind.UPDATES - 1]
    assert 0 < score.value <= value_of(price, terms.value) // 4
    assert value == 3 * value_of(price - price // 4, terms.value)
