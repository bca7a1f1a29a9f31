"""What it costs to raise the reputation of a stranger."""

from typing import Final

from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import DEFAULT_WORK
from p2p_aios.ledger.scores.scoring import reputation_of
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
