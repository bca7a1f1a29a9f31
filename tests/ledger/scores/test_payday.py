"""Payments write records in encoded form. They must do the same as the rules for whole records."""

from dataclasses import replace

from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import account_of, credit
from p2p_aios.ledger.money.records import ACCOUNTS, Account, with_more
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.registry.records import epoch_key
from p2p_aios.ledger.scores.formula import influence_of_reward, reward_of
from p2p_aios.ledger.scores.payday import pay_due
from p2p_aios.ledger.scores.records import EPOCH_POOLS, EpochPool
from p2p_aios.ledger.shares.influence import grown
from p2p_aios.ledger.shares.records import (
    CONTRIBUTIONS,
    Contribution,
    KindScore,
    Payout,
    Reputation,
)
from p2p_aios.ledger.state import State
from p2p_aios.types.contribution import Kind, KindPool, RewardPaid
from p2p_aios.units import AIOS, FIXED_ONE, Address, Amount, Epoch, Fixed, Sum
from tests.examples import examples
from tests.ledger.world import BOB, World

WORLD = World()
DONE = Epoch(7)
pashes = st.integers(0, 10**15)
epochs = st.sampled_from([DONE, Epoch(0)])
works = st.dictionaries(st.sampled_from(Kind), pashes, max_size=7).map(
    lambda found: tuple(KindScore(kind, Sum(5), Sum(found[kind])) for kind in sorted(found))
)
contributions = st.builds(
    lambda work, epoch, influence, backed, levels: Contribution(
        Sum(sum(each.pash for each in work)),
        Sum(influence),
        backed=backed,
        epoch=epoch,
        work=work,
        reputations=tuple(Reputation(kind, Fixed(FIXED_ONE // 3)) for kind in levels),
        former=Payout(Epoch(3), work, Amount(300)) if levels else None,
    ),
    works,
    epochs,
    st.integers(0, 2**100),
    st.none() | st.just(Address(b"v" * 20)),
    st.lists(st.sampled_from(Kind), unique=True),
)


@examples(100)
@given(contributions, st.integers(0, 2**60), st.integers(0, 2**40), st.booleans())
def test_a_payment_changes_what_it_must_and_nothing_else(
    before: Contribution, balance: int, nonce: int, is_decoded: bool
) -> None:
    """Epoch 0 is the current one. Its work is not due yet."""
    who, pools = BOB.address, tuple(KindPool(Amount(AIOS), Sum(10**16)) for _ in Kind)
    pool = EpochPool(pools, Amount(7 * AIOS))
    full = {
        CONTRIBUTIONS.prefix + who: CONTRIBUTIONS.encode(before),
        ACCOUNTS.prefix + who: ACCOUNTS.encode(Account(Amount(balance), nonce)),
        EPOCH_POOLS.prefix + epoch_key(DONE): EPOCH_POOLS.encode(pool),
    }
    env = Environment(WORLD.context(), State(WORLD.state | full))
    if is_decoded:
        contribution_of(env.state, who)
        account_of(env.state, who)
    pay_due(env, (who, BOB.address))
    if before.epoch == env.context.epoch or not before.work:
        assert not env.state.writes()
        assert not env.events
        return
    rewards = {
        each.kind: reward_of(each.kind, pools[each.kind - 1], each.pash) for each in before.work
    }
    counted = sum(influence_of_reward(kind, reward) for kind, reward in rewards.items())
    reward = Amount(sum(rewards.values()))
    expected = replace(
        before,
        pash=Sum(0),
        influence=grown(env, who, before.influence, counted),
        reward=reward,
    )
    writes = env.state.writes()
    assert writes[CONTRIBUTIONS.prefix + who] == CONTRIBUTIONS.encode(expected)
    assert (expected.scores, expected.payout) == ((), Payout(DONE, before.work, reward))
    assert contribution_of(env.state, who) == expected
    assert account_of(env.state, who) == Account(Amount(balance + reward), nonce)
    assert env.events == ([RewardPaid(DONE, who, who, reward)] if reward else [])
    assert sum(env.state.held_changes().values()) == 0


@given(st.integers(0, 2**62), st.integers(0, 2**62), st.integers(0, 2**64 - 1))
def test_an_encoded_account_is_credited_like_a_decoded_one(
    balance: int, amount: int, nonce: int
) -> None:
    account = Account(Amount(balance), nonce)
    encoded = ACCOUNTS.encode(account)
    more = Account(Amount(balance + amount), nonce)
    assert with_more(encoded, amount) == ACCOUNTS.encode(more)
    assert ACCOUNTS.holds_encoded is not None
    assert ACCOUNTS.holds_encoded(encoded) == balance
    state = State({ACCOUNTS.prefix + BOB.address: encoded})
    mark = state.savepoint()
    credit(state, BOB.address, amount)
    assert account_of(state, BOB.address) == more
    state.rollback(mark)
    assert account_of(state, BOB.address) == account
    assert not state.writes()
