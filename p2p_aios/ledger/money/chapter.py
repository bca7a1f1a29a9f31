"""Money: accounts, transfers, the supply, and the reward of each block (paper §7)."""

from typing import Final

from p2p_aios.ledger.chapter import Chapter, Rule
from p2p_aios.ledger.money.accounts import apply_transfer
from p2p_aios.ledger.money.history import SUPPLY_HISTORY
from p2p_aios.ledger.money.queries import QUERIES
from p2p_aios.ledger.money.records import ACCOUNTS, SUPPLY
from p2p_aios.ledger.money.supply import accrue_reward
from p2p_aios.types.money import Transfer, Transferred

MONEY: Final = Chapter(
    "money",
    version=1,
    rules=(Rule(Transfer, apply_transfer, spends=lambda _, __, transfer: transfer.amount),),
    events=(Transferred,),
    tables=(SUPPLY, ACCOUNTS, SUPPLY_HISTORY),
    begin_block=accrue_reward,
    queries=QUERIES,
)
