"""Block limit and fee follow the work of a transaction, not only its bytes."""

import gc
import sys
from dataclasses import replace
from typing import Any, Final

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import RetireWorker
from p2p_aios.types.learning import DeclineSeat
from p2p_aios.types.rows import RevealRows
from p2p_aios.types.storage import ExtendStorage
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import AIOS, ZERO_HASH, Height
from tests.ledger.heavy import REFUSAL, HeavyChain
from tests.ledger.world import ALICE, PARAMS, World, cid

STEPS_PER_BYTE_MAX: Final = 5
"""A transfer takes less than 2, but the trie does most of its work."""
UNMEASURED: Final = {
    *("AdoptChapter", "RetireValidator", "ReturnValidator", "SetBeaconAnchor"),
    *("SealDormant", "ReportDormant", "ProveStorage", "ReportReads"),
    *("OfferRows", "WithdrawRows", "ImportModel", "AcceptBases", "ListEngines"),
    *("CastVote", "DelegateVotes", "CancelProposal", "DecideMembership"),
    *("InviteMember", "AcceptInvitation", "RevokeInvitation", "NameMember", "ClaimNode"),
}
"""With these, a stranger reaches only small records, or the same one in the whole block.
`membership/test_work.py` measures the last five."""
METERED: Final = {"DeployContract", "CallContract", "SubmitProposal", "ExecuteProposal"}
"""They pay with gas. `aios bench contracts` measures it, and `governance/test_work.py`."""
EXTEND = ExtendStorage(ZERO_HASH, 1)


def count_steps(world: World, transactions: list[CheckedTransaction]) -> int:
    """Lines and calls of Python in a block. Unlike its time, this is the same in each run."""
    steps, before = 0, sys.gettrace()

    def count(*_: object) -> Any:
        nonlocal steps
        steps += 1
        return count

    world.execute(transactions)  # fills the caches, whatever ran before
    gc.disable()
    sys.settrace(count)
    try:
        world.execute(transactions)
    finally:
        sys.settrace(before)
        gc.enable()
    return steps


def test_no_action_works_much_more_than_it_weighs() -> None:
    """A new action fails here, until `HeavyChain` knows its worst case."""
    chain = HeavyChain(2)
    world, too_light = chain.world, {}
    rules = RULEBOOK.rules(State(world.state))
    for actions in zip(chain.actions(0), chain.actions(1), strict=True):
        both = [
            world.transaction(sender, action, fee=2 * AIOS)
            for sender, action in zip(chain.senders, actions, strict=True)
        ]
        steps = count_steps(world, both) - count_steps(world, both[:1])
        if steps > STEPS_PER_BYTE_MAX * rules.weigh(both[1]):
            too_light[type(actions[0]).__name__] = steps
    assert not too_light
    known = {rule.action.__name__ for chapter in RULEBOOK.chapters for rule in chapter.rules}
    assert known - {type(action).__name__ for action in chain.actions(0)} == UNMEASURED | METERED


def test_a_few_heavy_transactions_fill_a_block() -> None:
    world = World(replace(PARAMS, block_bytes_max=4000, transaction_bytes_max=2000))
    heavy = [world.transaction(ALICE, EXTEND, nonce=nonce) for nonce in range(4)]
    with pytest.raises(Invalid, match="block_too_large"):
        world.execute(heavy)
    assert world.build(heavy).transactions == tuple(heavy[:3])
    world.block(*heavy[:3])
    assert world.chain.crowded == 1, "else they could burn the bonds of those who must reveal"


def test_what_is_too_heavy_for_a_block_never_waits_for_one() -> None:
    world = World(replace(PARAMS, transaction_bytes_max=1000))
    heavy = world.transaction(ALICE, EXTEND)
    with pytest.raises(Invalid, match="too_large"):
        check_admission(RULEBOOK, world.state, world.params, Height(0), heavy)


def test_the_fee_follows_the_weight() -> None:
    world, action = World(), RetireWorker()
    fee = choose_terms(world.chain_id, PARAMS, Height(0), 0, action).fee
    paid = world.transaction(ALICE, action, fee=fee)
    weight = check_admission(RULEBOOK, world.state, PARAMS, Height(0), paid).weight
    assert fee == RULEBOOK.fee_min(PARAMS, weight) > RULEBOOK.fee_min(PARAMS, len(paid.raw))
    with pytest.raises(Invalid, match="fee_too_low"):
        world.block(world.transaction(ALICE, action, fee=fee - 1))


def test_the_fee_that_is_chosen_in_advance_covers_the_heaviest_work_of_a_contributor() -> None:
    world = World()
    rows = RevealRows(ZERO_HASH, 0, cid("rows"), (ZERO_HASH,) * 16)
    terms = choose_terms(world.chain_id, PARAMS, Height(0), 0)
    for heavy in (rows, DeclineSeat(ZERO_HASH, 0, REFUSAL)):
        assert terms.fee >= RULEBOOK.least_fee(PARAMS, world.transaction(ALICE, heavy))
