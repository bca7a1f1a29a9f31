"""Pays contributors for the epochs of their work that have ended.

After each epoch, this happens to everybody who has contributed. So records are read and written in
encoded form: a payment changes only the beginning of a contribution and of an account. What several
people have in common is read and written once: pools, units, and the validators that they back.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.registry.backing import strengthen
from p2p_aios.ledger.registry.records import VALIDATORS, epoch_key
from p2p_aios.ledger.scores.formula import influence_of_reward, reward_of
from p2p_aios.ledger.scores.records import EPOCH_POOLS
from p2p_aios.ledger.shares.influence import common_growth, comparable, grown
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, Unpaid, paid, read_unpaid
from p2p_aios.ledger.shares.units import GROWTH_BITS
from p2p_aios.types.contribution import Kind, Pools, RewardPaid
from p2p_aios.units import Address, Amount, Epoch, Sum

_KINDS: Final = dict(zip(map(int, Kind), Kind, strict=True))


def pay_due(env: Environment, addresses: Iterable[Address]) -> None:
    """Pay these contributors, if the epoch of their work has ended."""
    payday, state = _Payday(env), env.state
    for address in addresses:
        found = state.peek(CONTRIBUTIONS, address)
        if found is None:
            continue
        encoded = found if isinstance(found, bytes) else CONTRIBUTIONS.encode(found)
        unpaid = read_unpaid(encoded)
        if unpaid is not None and unpaid.epoch != env.context.epoch:
            payday.pay(address, encoded, unpaid)
    payday.end()


class _Payday:
    __slots__ = ("env", "gains", "growth", "pools", "taken")

    def __init__(self, env: Environment) -> None:
        self.env = env
        self.growth = common_growth(env)
        self.pools: dict[int, Pools] = {}
        """By epoch."""
        self.taken: defaultdict[int, int] = defaultdict(int)
        """What these pools have paid."""
        self.gains: defaultdict[Address, int] = defaultdict(int)
        """By validator: the new influence that counts for it."""

    def pay(self, address: Address, encoded: bytes, unpaid: Unpaid) -> None:
        state, epoch = self.env.state, unpaid.epoch
        reward, counted = self.reward(unpaid)
        own, common = self.influence(address, counted)
        state.put(CONTRIBUTIONS, address, paid(encoded, unpaid.influence + own, reward))
        validator = state.get(VALIDATORS, address)
        voter = unpaid.backed if validator is None or not validator.is_active else address
        if voter is not None:
            self.gains[voter] += common
        if reward:
            self.taken[epoch] += reward
            recipient = address if validator is None else validator.owner
            credit(state, recipient, reward)
            self.env.events.append(RewardPaid(Epoch(epoch), address, recipient, Amount(reward)))

    def reward(self, unpaid: Unpaid) -> tuple[int, int]:
        """The rewards for all kinds of work, and the part of them that counts as influence."""
        reward = counted = 0
        for number, pash in unpaid.pash:
            if pash:
                # The walk skips contributors without Pash. So their pool may be gone by now.
                kind, pools = _KINDS[number], self.pools.get(unpaid.epoch)
                pools = pools or self.open(unpaid.epoch)
                amount = reward_of(kind, pools[number - 1], Sum(pash))
                reward += amount
                counted += influence_of_reward(kind, amount)
        return reward, counted

    def open(self, epoch: int) -> Pools:
        pools = self.pools[epoch] = self.env.state.require(EPOCH_POOLS, epoch_key(epoch)).kinds
        return pools

    def influence(self, address: Address, pay: int) -> tuple[int, int]:
        """What this pay adds, in the units of the contributor and in those of validators."""
        if self.growth is not None:
            more = pay * self.growth >> GROWTH_BITS
            return more, more
        own = grown(self.env, address, Sum(0), pay)
        return own, comparable(self.env.state, address, own)

    def end(self) -> None:
        """Write what several contributors have in common."""
        state = self.env.state
        strengthen(state, self.gains)
        for epoch, amount in self.taken.items():
            pool = state.require(EPOCH_POOLS, epoch_key(epoch))
            state.put(EPOCH_POOLS, epoch_key(epoch), replace(pool, left=Amount(pool.left - amount)))
