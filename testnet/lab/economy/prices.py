"""What it costs to raise the reputation of a stranger, and whether it pays to buy influence.

Somebody who orders work from oneself gets half of the surcharge back, as a reward. A part of this
reward counts as influence (`scores.formula`). With it, the owner's validator proposes blocks for
years. This is too long to execute each block, so these epochs are calculated here, with the
parameters of the main network.
"""

from typing import Final

from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import DEFAULT_WORK, INFLUENCE_DIVISOR
from p2p_aios.ledger.scores.scoring import reputation_of
from p2p_aios.ledger.shares.units import HALF_LIFE_EPOCHS
from p2p_aios.params import MAINNET
from p2p_aios.types.action import Action
from p2p_aios.types.audit import AuditOpened, ReportsOpened
from p2p_aios.types.compute import JobAssigned
from p2p_aios.types.contribution import Kind
from p2p_aios.types.event import Event
from p2p_aios.units import AIOS, FIXED_ONE, Address, Amount
from testnet.lab.economy.market import Market, name_address
from testnet.lab.economy.orders import job_order
from testnet.lab.economy.owner import Owner
from testnet.lab.economy.panel import Panel
from testnet.lab.economy.strategies import HONEST, SHARED_KIND

BUYER: Final = name_address("buyer")
FUNDS: Final = Amount(10**6 * AIOS)
POINTS: Final = 10
"""The price is a mean over so many points."""
EPOCHS_PER_DAY: Final = 144
_LOST: Final = 1e-3
"""What the buyer has lost, in rewards of an epoch. So little does not change the chain."""


def price_of_point(workers: int) -> float:
    """AIOS for one point of a hundred, if a buyer orders jobs until a certain worker has it.

    workers: their number. The chain draws one of them for each job. So the buyer also pays for jobs
    that others get.
    """
    home = name_address("validator 0")
    owners = [Owner(f"worker {number}", HONEST, home) for number in range(workers)]
    known = {each: owner for owner in owners for each in owner.identities}
    market = Market({each: owner.first_balance for each, owner in known.items()} | {BUYER: FUNDS})
    panel, stranger = Panel(market, known), owners[0].identities[0]
    news: tuple[Event, ...] = market.block(sent for each in owners for sent in each.register())

    def level() -> int:
        return reputation_of(contribution_of(market.state, stranger), Kind.COMPUTE)

    wanted = level() + POINTS * FIXED_ONE // 100
    while level() < wanted:
        order = job_order(SHARED_KIND, 0, DEFAULT_WORK)
        answers: list[tuple[Address, Action]] = [(BUYER, order)] * workers
        for event in news:
            if isinstance(event, JobAssigned):
                job = market.state.require(JOBS, event.job)
                answers += known[event.worker].do_job(job, event.worker)
            elif isinstance(event, AuditOpened | ReportsOpened):
                answers += panel.answer(event)
        news = market.block(answers)
    return (FUNDS - market.wealth_of(BUYER)) / AIOS / POINTS


def return_of_seats(days: int, standing: float) -> float:
    """What somebody has earned from blocks, for each AIOS that the influence has cost.

    standing: what others earn for standing work, as a share of its pool, 0 to 1.
    """
    blocks = share_of(Kind.BLOCKS)
    others_work = standing * share_of(Kind.STANDING)
    kept = 2 ** (-1 / HALF_LIFE_EPOCHS)
    mine, others, income = _LOST / INFLUENCE_DIVISOR, float(MAINNET.founding_epochs), 0.0
    for _ in range(days * EPOCHS_PER_DAY):
        share = mine / (mine + others)
        income += blocks * share
        mine = mine * kept + blocks * share
        others = others * kept + blocks * (1 - share) + others_work
    return income / _LOST


def share_of(kind: Kind) -> float:
    """What an epoch pays for a kind of work at most, as a share of all its rewards."""
    return MAINNET.contributions[kind - 1].share / FIXED_ONE
