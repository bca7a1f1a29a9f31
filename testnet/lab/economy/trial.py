"""One economy: some owners follow a strategy, and all others work honestly."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean, pstdev
from typing import Final

from p2p_aios.ledger.compute.records import JOB_INDEX, JOBS, WORKER_INDEX
from p2p_aios.ledger.learning.records import TASK_INDEX, TASKS
from p2p_aios.ledger.registry.backing import influence_of
from p2p_aios.types.audit import WorkerStruck
from p2p_aios.types.compute import JobAssigned
from p2p_aios.types.contribution import RewardPaid
from p2p_aios.types.event import Event
from p2p_aios.types.learning_events import RevealOpened, RoundOpened
from p2p_aios.units import AIOS, Address, Amount
from testnet.lab.economy.market import EPOCH_BLOCKS, Market, name_address
from testnet.lab.economy.orders import SEATS, job_order, task_order
from testnet.lab.economy.owner import Owner, SentActions
from testnet.lab.economy.panel import Panel
from testnet.lab.economy.strategies import HONEST, SHARED_KIND, strategy_of

CLIENT: Final = name_address("client")
CLIENT_FUNDS: Final = Amount(10**7 * AIOS)
JOBS_PER_EPOCH: Final = 2
"""Jobs that clients order in each epoch, for each owner."""
SURCHARGE_DIVISOR: Final = 5
"""The surcharge of a job is one part in so many of its payment."""
TASK_ROUNDS: Final = 4
SEAT_BUDGET: Final = AIOS
"""What a round of a client's task pays for each seat."""
QUIET_BLOCKS_MAX: Final = 400
"""Largest number of blocks after the last order, until everything is settled."""


@dataclass(frozen=True, slots=True)
class EconomyTrial:
    strategy: str
    contributors: int
    """Owners, with those who follow the strategy."""
    epochs: int
    payment: float
    """What a client pays for a job, in AIOS."""
    seed: int

    @property
    def followers(self) -> int:
        """Owners who follow the strategy."""
        return max(1, self.contributors // 10)


@dataclass(frozen=True, slots=True)
class EconomyResult:
    income_aios: float
    """What an owner with the strategy has earned, after the cost of its work."""
    honest_aios: float
    """The same for an honest owner of this economy. 0 if there is none."""
    spread_aios: float
    """Standard deviation of the incomes of honest owners. The chain draws who gets which work."""
    reward_gini: float
    """Concentration of the rewards among all owners: 0 if all get the same, 1 if one gets all."""
    influence_gini: float
    """Concentration of the influence among all owners."""


def play(trial: EconomyTrial) -> EconomyResult:
    """Raises Invalid(`unknown_strategy`)."""
    return _Economy(trial).run()


class _Economy:
    def __init__(self, trial: EconomyTrial) -> None:
        self._trial = trial
        strategy = strategy_of(trial.strategy)
        home = name_address("validator 0")
        self._followers = [
            Owner(f"{trial.seed}/follower {number}", strategy, home)
            for number in range(trial.followers)
        ]
        self._others = [
            Owner(f"{trial.seed}/other {number}", HONEST, home)
            for number in range(trial.contributors - trial.followers)
        ]
        self._everybody = [*self._followers, *self._others]
        self._owners = {each: owner for owner in self._everybody for each in owner.identities}
        balances = {each: owner.first_balance for each, owner in self._owners.items()}
        self._market = Market(balances | {CLIENT: CLIENT_FUNDS})
        self._panel = Panel(self._market, self._owners)
        self._rewards: Counter[Address] = Counter()
        self._news: tuple[Event, ...] = ()
        self._due_jobs = 0.0

    def run(self) -> EconomyResult:
        self._news = self._market.block(
            sent for owner in self._everybody for sent in owner.register()
        )
        for _ in range(self._trial.epochs * EPOCH_BLOCKS):
            self._step(is_open=True)
        # Otherwise an economy that takes longer to settle would earn more.
        self._news += self._market.block(self._end_standing_work())
        for _ in range(QUIET_BLOCKS_MAX):
            if not self._is_busy():
                break
            self._step(is_open=False)
        for _ in range(2 * EPOCH_BLOCKS):  # the last rewards
            self._step(is_open=False)
        return self._result()

    def _step(self, *, is_open: bool) -> None:
        """Make the next block: with answers to the last one, and with new orders if `is_open`."""
        actions = [sent for event in self._news for sent in self._answer(event)]
        if is_open:
            actions += self._orders()
            for owner in self._followers:
                actions += owner.order(self._market.height)
        self._news = self._market.block(actions)
        for event in self._news:
            if isinstance(event, RewardPaid):
                self._rewards[event.contributor] += event.amount

    def _end_standing_work(self) -> SentActions:
        active = {place.address for place in self._market.state.require(WORKER_INDEX).places}
        for owner in self._everybody:
            yield from owner.end_standing_work(each for each in owner.identities if each in active)

    def _orders(self) -> SentActions:
        """What clients order in this block."""
        owners = len(self._everybody)
        self._due_jobs += owners * JOBS_PER_EPOCH / EPOCH_BLOCKS
        while self._due_jobs >= 1:
            self._due_jobs -= 1
            payment = round(AIOS * self._trial.payment)
            yield CLIENT, job_order(SHARED_KIND, payment, payment // SURCHARGE_DIVISOR)
        state = self._market.state
        tasks = [state.require(TASKS, due.id) for due in state.require(TASK_INDEX).open]
        if sum(task.submitter == CLIENT for task in tasks) < -(-owners // SEATS):
            seats = min(SEATS, owners)
            yield CLIENT, task_order(TASK_ROUNDS, seats, SEAT_BUDGET)

    def _answer(self, event: Event) -> SentActions:
        state = self._market.state
        match event:
            case JobAssigned(job=job, worker=worker):
                yield from self._owners[worker].do_job(state.require(JOBS, job), worker)
            case WorkerStruck(worker=worker):
                yield from self._owners[worker].return_struck(worker)
            case RoundOpened(task=task, round=number, base=base, seats=seats):
                found, chain_id = state.require(TASKS, task), self._market.chain_id
                for worker in seats:
                    yield from self._owners[worker].commit(chain_id, found, number, worker, base)
            case RevealOpened(task=task, round=number, seats=seats):
                for worker in seats:
                    yield from self._owners[worker].reveal(task, number, worker)
            case _:
                yield from self._panel.answer(event)

    def _is_busy(self) -> bool:
        state = self._market.state
        return bool(state.require(TASK_INDEX).open or state.require(JOB_INDEX).open)

    def _result(self) -> EconomyResult:
        state = self._market.state
        rewards = [sum(self._rewards[each] for each in o.identities) for o in self._everybody]
        influence = [sum(influence_of(state, e) for e in o.identities) for o in self._everybody]
        incomes = [self._income(owner) for owner in self._others]
        return EconomyResult(
            fmean(map(self._income, self._followers)),
            fmean(incomes) if incomes else 0.0,
            pstdev(incomes) if incomes else 0.0,
            gini(rewards),
            gini(influence),
        )

    def _income(self, owner: Owner) -> float:
        """In AIOS."""
        wealth = sum(map(self._market.wealth_of, owner.identities))
        return (wealth - owner.first_balance * len(owner.identities) - owner.spent) / AIOS


def gini(amounts: Sequence[int]) -> float:
    """The Gini coefficient, 0 to 1."""
    total, count = sum(amounts), len(amounts)
    if not total:
        return 0.0
    weighted = sum(place * amount for place, amount in enumerate(sorted(amounts), 1))
    return 2 * weighted / (count * total) - (count + 1) / count
