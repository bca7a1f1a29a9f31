"""Which transactions a full mempool removes for a new one."""

from collections.abc import Mapping

from p2p_aios.errors import Unavailable
from p2p_aios.mempool.lanes import FreeLane
from p2p_aios.mempool.queue import Queue, Ranking
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address


def cheapest(
    tails: Ranking,
    queues: Mapping[Address, Queue],
    newcomer: Address,
    negated_price: int,
    count: int,
    size: int,
) -> list[CheckedTransaction]:
    """The cheapest transactions whose removal frees `count` places and `size` bytes.

    tails: the rank of the last transaction with a fee, for each account. newcomer, negated_price:
    account and price of the new transaction.

    Raises Unavailable(`mempool_full`) if one of them belongs to the same account, or is not cheaper
    than the new one.
    """
    victims: list[CheckedTransaction] = []
    walk = tails.from_worst() if count > 0 or size > 0 else iter(())
    while count > 0 or size > 0:
        worst = next(walk, None)
        if worst is None or worst[0] <= negated_price or worst[2] == newcomer:
            raise Unavailable(
                "mempool_full", "the mempool is full; offer a higher fee, or try again in a minute"
            )
        queue = queues[worst[2]]
        victim = queue.entries[queue.last_nonce].transaction
        victims.append(victim)
        count, size = count - 1, size - len(victim.raw)
    return victims


def last_of_greediest(
    lane: FreeLane,
    queues: Mapping[Address, Queue],
    newcomer: CheckedTransaction,
    account_count_max: int,
    count: int,
    size: int,
) -> list[CheckedTransaction]:
    """The last free transactions of the account that has most, to free `count` places and `size`
    bytes.

    Raises Unavailable(`mempool_full`) if the newcomer's account would have as much as this one, or
    already has `account_count_max` free transactions.
    """
    victims: list[CheckedTransaction] = []
    held, more = (lane.counts, 1) if count > 0 else (lane.sizes, len(newcomer.raw))
    if count > 0 or size > 0:
        most = max(held, key=lambda account: (held[account], account), default=newcomer.sender)
        if held[newcomer.sender] + more < held[most]:
            waiting = queues[most].entries
            for nonce in sorted(waiting, reverse=True):
                victim = waiting[nonce].transaction
                if waiting[nonce].is_free and (count > 0 or size > 0):
                    victims.append(victim)
                    count, size = count - 1, size - len(victim.raw)
    is_greedy = lane.counts[newcomer.sender] >= account_count_max
    if count > 0 or size > 0 or is_greedy:
        raise Unavailable(
            "mempool_full", "the mempool is full; offer a fee, or try again in a minute"
        )
    return victims
