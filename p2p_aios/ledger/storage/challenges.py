"""Each epoch, every provider proves some random leaves of all that it stores.

Whoever has lost a part of its data is soon found out. With 5 leaves in each epoch, a provider that
has lost 1 % of them is found within a day with a chance of 99.9 %.

The providers take turns (`ledger.rotation`), so that the proofs are spread over the epoch. Each can
answer until its next challenge.

A provider is paid for the part of the leaves that it has proven. So it never pays to accept columns
without storing them.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.draw import draw_number, draw_seed
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.rotation import take_turns
from p2p_aios.ledger.scores.scoring import credit_work
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.columns import lose_column
from p2p_aios.ledger.storage.deals import spend
from p2p_aios.ledger.storage.directory import show_deal
from p2p_aios.ledger.storage.holdings import find_holding, total_weight
from p2p_aios.ledger.storage.placement import is_lost, is_open
from p2p_aios.ledger.storage.providers import begin_to_leave, can_leave, hand_again, keep_provider
from p2p_aios.ledger.storage.queues import search
from p2p_aios.ledger.storage.records import (
    CHALLENGED,
    DEALS,
    PROVIDER_INDEX,
    PROVIDERS,
    Challenge,
    Deal,
    Provider,
    Target,
)
from p2p_aios.types.contribution import Kind
from p2p_aios.types.possession import Column, is_leaf_of
from p2p_aios.types.storage import ChallengeMissed, ProveStorage, StorageProven
from p2p_aios.units import Address, Amount

LEAVES_ASKED: Final = 5


def challenge_providers(env: Environment, block: int, blocks: int) -> None:
    """Challenge the providers whose turn it is. block, blocks: see `take_turns`."""
    everybody = env.state.require(PROVIDER_INDEX).everybody
    for address in take_turns(env, CHALLENGED, everybody, block, blocks):
        _challenge(env, env.state.require(PROVIDERS, address))


def check_proofs(state: State, sender: Address, action: ProveStorage) -> Provider:
    """Raises Unavailable(`challenge_not_yet`), Invalid: `not_challenged`, `proof_wrong`."""
    provider = state.get(PROVIDERS, sender)
    challenge = None if provider is None else provider.challenge
    if challenge is None or action.epoch != challenge.epoch:
        if provider is not None and action.epoch > provider.settled:
            raise Unavailable("challenge_not_yet", "this challenge does not exist yet", Trait.EARLY)
        raise Invalid("not_challenged", "the sender has no such challenge, or has answered it")
    assert provider is not None
    if len(action.proofs) != len(challenge.targets):
        raise Invalid("proof_wrong", f"{len(challenge.targets)} leaves are asked for")
    for target, proof in zip(challenge.targets, action.proofs, strict=True):
        deal = held_deal(state, sender, target)
        if deal is None or proof is None:
            continue
        column = Column(deal.columns[target.column].root, deal.leaves)
        if not is_leaf_of(column, target.leaf, proof):
            raise Invalid("proof_wrong", f"leaf {target.leaf} is not in the column {target.column}")
    return provider


def prove_storage(env: Environment, sender: Address, action: ProveStorage) -> None:
    """Pay the provider for the epoch, and take the columns that it has lost.

    Raises as `check_proofs`.
    """
    state = env.state
    provider = check_proofs(state, sender, action)
    assert provider.challenge is not None
    asked = [
        (target, proof)
        for target, proof in zip(provider.challenge.targets, action.proofs, strict=True)
        if held_deal(state, sender, target) is not None
    ]
    lost = [target for target, proof in asked if proof is None]
    _pay(env, provider, provider.challenge, len(asked) - len(lost), len(asked))
    for target in lost:
        deal = held_deal(state, sender, target)
        if deal is not None:
            deal = lose_column(env, deal, target.column)
            state.put(DEALS, deal.id, search(state, deal))
    has_nothing = bool(asked) and len(lost) == len(asked)
    misses = provider.misses + 1 if has_nothing else 0
    answered = replace(state.require(PROVIDERS, sender), challenge=None, misses=misses)
    keep_provider(env, answered)


def _pay(
    env: Environment, provider: Provider, challenge: Challenge, proven: int, asked: int
) -> None:
    """Pay for `proven` of `asked` leaves. If the provider no longer has any of their columns, it is
    paid in full, unless it has lost them."""
    state, owner = env.state, provider.offer.owner
    part, whole = (proven, asked) if asked else (not is_lost(provider), 1)
    paid = Amount(challenge.due * part // whole)
    useful = Amount(challenge.surcharge * part // whole)
    burned = Amount(challenge.due + challenge.surcharge - paid)
    spend(state, paid + burned)
    credit(state, owner, paid)
    add(state, "reserve", burned)
    if useful:
        credit_work(env, owner, Kind.STORAGE, useful)
    proof = StorageProven(provider.address, owner, challenge.epoch, paid, burned)
    env.events.append(proof)


def _challenge(env: Environment, provider: Provider) -> None:
    state, epoch = env.state, env.context.epoch
    if provider.challenge is not None:
        provider = _miss(env, provider)
    is_fresh = provider.fresh == epoch
    # Nothing is due yet for columns of this epoch. If there are no others, their proofs can wait.
    if provider.rate_surcharge > (provider.fresh_surcharge if is_fresh else 0):
        numbers = range(LEAVES_ASKED)
        targets = tuple(draw_target(state, provider, "storage-leaf", each) for each in numbers)
        for target in targets:
            deal = state.require(DEALS, target.deal)
            show_deal(state, deal)
            if is_open(state, deal):
                state.put(DEALS, deal.id, search(state, deal))
        due = provider.rate - (provider.fresh_rate if is_fresh else 0)
        surcharge = provider.rate_surcharge - (provider.fresh_surcharge if is_fresh else 0)
        challenge = Challenge(epoch, targets, Amount(due), Amount(surcharge))
        provider = replace(provider, challenge=challenge, settled=epoch)
    if is_lost(provider) and not provider.is_leaving and can_leave(state):
        begin_to_leave(env, provider, "provider_silent")
        return
    if provider.is_leaving and (is_lost(provider) or provider.notice < epoch):
        provider = hand_again(state, provider)
    keep_provider(env, provider)


def draw_target(state: State, provider: Provider, purpose: str, number: int) -> Target:
    """A random leaf of a column, which is drawn by what its owner pays for it."""
    address, count = provider.address, provider.columns
    seed = draw_seed(purpose, state.require(CHAIN).mix, address + bytes((number,)))
    point = draw_number(seed, total_weight(state, address, count))
    holding = find_holding(state, address, count, point)
    leaf = draw_number(sha256(seed), state.require(DEALS, holding.deal).leaves)
    return Target(holding.deal, holding.column, leaf)


def _miss(env: Environment, provider: Provider) -> Provider:
    """The provider has not answered. It gets nothing for that epoch."""
    challenge = provider.challenge
    assert challenge is not None
    forfeited = Amount(challenge.due + challenge.surcharge)
    spend(env.state, forfeited)
    add(env.state, "reserve", forfeited)
    env.events.append(ChallengeMissed(provider.address, challenge.epoch, forfeited))
    return replace(provider, challenge=None, misses=provider.misses + 1)


def held_deal(state: State, sender: Address, target: Target) -> Deal | None:
    """The deal of a target, if the provider still holds its column."""
    deal = state.get(DEALS, target.deal)
    return deal if deal is not None and deal.columns[target.column].holder == sender else None
