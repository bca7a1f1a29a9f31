"""Which outputs of consensus wait for the next vote."""

from dataclasses import replace

import pytest

from p2p_aios.consensus.events import Finalize, Persist, Send, SetTimer
from p2p_aios.node.voting.piggyback import Piggyback
from p2p_aios.types.money import Transfer
from p2p_aios.types.vote import Vote
from tests.node.founders import ALICE, BOB, Founders


def step_of(*finals):
    blocks, certificate = tuple(final.block for final in finals), finals[-1].certificate
    return [Send((BOB.address,), certificate), Finalize(blocks, certificate, ())]


@pytest.fixture
async def made(tmp_path):
    """The parameters, a block with a transfer, and two empty ones."""
    founders = Founders()
    async with founders.open_chain(tmp_path) as chain:
        pay = founders.transaction(chain, ALICE, Transfer(BOB.address, 7))
        return chain.params, await founders.extend(chain, pay), *await founders.history(chain, 2)


async def test_a_certificate_leaves_once_with_the_next_message(made):
    params, _, first, second = made
    arrange = Piggyback(params).arrange
    (older, store_older), (newer, store_newer) = step_of(first), step_of(second)
    vote = Vote(second.certificate.ballot, 0, bytes(64))
    persist, send = Persist((vote,)), Send((ALICE.address,), vote)
    assert list(arrange([older, store_older])) == [store_older]
    assert list(arrange([SetTimer(1)])) == [SetTimer(1)]
    assert list(arrange([newer, store_newer])) == [older, store_newer]
    assert list(arrange([persist, send])) == [persist, newer, send]
    assert list(arrange([newer])) == [newer]  # The core repeats it.


async def test_transactions_and_the_end_of_an_epoch_do_not_wait(made):
    params, paid, empty, _ = made
    ending = replace(params, epoch_blocks=empty.block.header.height)
    for rules, finals in ((params, [paid]), (params, [paid, empty]), (ending, [empty])):
        assert list(Piggyback(rules).arrange(step_of(*finals))) == step_of(*finals)
