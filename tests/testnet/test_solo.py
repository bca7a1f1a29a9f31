"""A chain in one process has the rules of the real one, and can play many rounds of learning."""

from dataclasses import replace

import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, InvariantBroken
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import read_round
from p2p_aios.ledger.money.records import SUPPLY
from p2p_aios.ledger.state import State
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import Solo
from p2p_aios.solo.rounds import play_round
from p2p_aios.types.learning import Reason, RoundResult, Score
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, TASK, VALIDATOR, WORKER, register_worker

ROUNDS = 20
REASONS = (Reason.EARNED,) * 3


async def test_rounds_follow_one_another_with_all_who_were_drawn(backend: Solo) -> None:
    workers = [ALICE, WORKER, VALIDATOR]
    for worker in workers:
        await register_worker(backend, worker)
    (task,) = await backend.act((ALICE, replace(TASK, rounds=ROUNDS, seats=3)))
    for number in range(ROUNDS):
        score = Score(number, 90, 100)
        result = RoundResult(cid_of(b"model %d" % number), score, (1, 2, 3), 6, REASONS)
        await play_round(backend, task, number, workers, cid_of(b"update"), result)
    with backend.chain.state() as state:
        rounds = [read_round(state, task, number) for number in range(ROUNDS)]
        assert State(state).require(SUPPLY).is_balanced()
    played = [each for each in rounds if each is not None and each.phase is RoundPhase.SETTLED]
    assert [each.number for each in played] == list(range(ROUNDS))
    assert {len(each.revealed) for each in played} == {3}
    assert [each.base for each in played[1:]] == [
        each.settled.aggregate for each in played[:-1] if each.settled
    ]


async def test_nobody_spends_what_they_do_not_have(backend: Solo) -> None:
    with pytest.raises(Invalid, match="funds_insufficient"):
        await backend.act((BOB, Transfer(ALICE.address, Amount(AIOS))))
    assert backend.chain.tip.height == 0


async def test_clients_learn_that_the_supply_does_not_add_up(backend: Solo) -> None:
    """The disk says that somebody has got a unit from nowhere."""
    with backend.chain.state() as state:
        supply = State(state).require(SUPPLY)
    wrong = SUPPLY.encode(replace(supply, treasury=Amount(supply.treasury + 1)))
    environment = backend.chain.store._environment
    environment.write(lambda writer: writer.put("state", SUPPLY.prefix, wrong))
    async with serving(backend=backend) as served, Client(served.url) as client:
        assert not (await client.supply()).is_balanced
    with pytest.raises(InvariantBroken, match="supply is wrong"):
        await backend.finalize()
