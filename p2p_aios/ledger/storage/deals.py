"""Deals: an owner pays in advance for the storage of a file, and gets back what was not used.

To free the providers of a deal takes time. So each block only ends deals with a certain number of
columns. No proof is asked for until all deals of the last epoch have ended: otherwise, an epoch
would be paid that the owner has not ordered. Therefore the number of columns that end in one epoch
is limited. Who ends a deal early waits for the next free block.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.codec.cid import is_cid
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.registry.records import epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.columns import dismiss_heir, release_column
from p2p_aios.ledger.storage.directory import (
    find_deal_of,
    hide_deal,
    list_deal,
    open_deal,
    unlist_deal,
)
from p2p_aios.ledger.storage.grants import GRANTS
from p2p_aios.ledger.storage.queues import (
    dequeue,
    enqueue,
    give_up_places,
    pledge_of,
    queue_length,
    search,
)
from p2p_aios.ledger.storage.records import (
    CLOSING,
    DEALS,
    QUEUES,
    RECENT_DEALS,
    RECENT_MAX,
    STORAGE_ESCROW,
    Deal,
    Purse,
    RecentDeals,
    StoredColumn,
)
from p2p_aios.params import Params
from p2p_aios.types.possession import FRAGMENT_LEAVES
from p2p_aios.types.storage import (
    DEAL_MAP_BYTES_MAX,
    PRICED_LEAVES,
    SEGMENTS_MAX,
    DealEnded,
    DealExtended,
    DealOpened,
    EndStorage,
    ExtendStorage,
    OrderStorage,
    map_bytes_max,
)
from p2p_aios.units import Address, Amount, Epoch, Height, format_amount

ENDINGS_PER_BLOCK: Final = 128
"""A block ends no more deals after those that it has ended have so many columns."""
SURCHARGE_DIVISOR: Final = 8
"""The surcharge is at least one part in so many of the price. So an order from oneself has a cost,
and the chain can tell valuable columns from worthless ones (`ledger.storage.holdings`)."""


def rate_of(leaves: int, price: int) -> Amount:
    """Price of a column for one epoch, rounded up. price: for one GiB."""
    return Amount(-(-leaves * price // PRICED_LEAVES))


def least_surcharge(price: int) -> Amount:
    """For an order with this price."""
    return Amount(max(1, -(-price // SURCHARGE_DIVISOR)))


def cost_of(order: OrderStorage) -> int:
    """What the owner locks: the price of all epochs, and the pledge."""
    rate = rate_of(order.leaves, order.price) + rate_of(order.leaves, order.surcharge)
    return len(order.columns) * order.epochs * rate + pledge_of(len(order.columns))


def check_storage_order(
    state: State, params: Params, epoch: Epoch, sender: Address, order: OrderStorage
) -> None:
    """Raises Invalid: `deal_exists`, `columns_malformed`, `file_too_large`, `surcharge_too_low`,
    `cid_malformed`; Unavailable(`epoch_full`)."""
    if find_deal_of(state, sender, order.map) is not None:
        raise Invalid("deal_exists", "the sender has a deal for this file: extend it instead")
    if order.needed > len(order.columns):
        raise Invalid("columns_malformed", "a file cannot need more columns than it has")
    segments = -(-order.leaves // FRAGMENT_LEAVES)
    map_bytes = map_bytes_max(segments, len(order.columns))
    if segments > SEGMENTS_MAX or map_bytes > DEAL_MAP_BYTES_MAX:
        raise Invalid("file_too_large", "no provider could read the map of such a large file")
    if order.surcharge < least_surcharge(order.price):
        raise Invalid(
            "surcharge_too_low",
            f"with this price, the surcharge must be at least "
            f"{format_amount(least_surcharge(order.price))} AIOS",
        )
    if not is_cid(order.map):
        raise Invalid("cid_malformed", "the map is not a raw or dag-cbor sha2-256 CIDv1")
    _check_end(state, params, epoch + order.epochs, len(order.columns))


def order_storage(env: Environment, sender: Address, order: OrderStorage) -> None:
    """Open a deal. The next blocks draw providers.

    Raises as `check_storage_order`, and Invalid(`funds_insufficient`).
    """
    state, id = env.state, env.transaction
    check_storage_order(state, env.context.params, env.context.epoch, sender, order)
    cost, end = cost_of(order), Epoch(env.context.epoch + order.epochs)
    _pay(state, sender, cost)
    deal = Deal(
        id,
        sender,
        tuple(
            StoredColumn(root, None, 0, Epoch(0), None, Height(0), paid=0) for root in order.columns
        ),
        order.leaves,
        order.needed,
        order.map,
        order.price,
        rate=rate_of(order.leaves, order.price),
        rate_surcharge=rate_of(order.leaves, order.surcharge),
        epochs=order.epochs,
        end=end,
    )
    state.put(DEALS, id, search(state, list_deal(state, deal)))
    enqueue(state, epoch_key(end), id, len(deal.columns))
    recent = state.get(RECENT_DEALS) or RecentDeals(())
    state.put(RECENT_DEALS, b"", RecentDeals((id, *recent.ids)[:RECENT_MAX]))
    env.events.append(DealOpened(id, sender, Amount(cost), end))


def check_storage_extension(state: State, params: Params, action: ExtendStorage) -> Deal:
    """Raises Invalid(`unknown_deal`), Unavailable(`epoch_full`)."""
    deal = open_deal(state, action.deal)
    _check_end(state, params, deal.end + action.epochs, len(deal.columns))
    return deal


def extension_cost(deal: Deal, epochs: int) -> int:
    return len(deal.columns) * epochs * (deal.rate + deal.rate_surcharge)


def extend_storage(env: Environment, sender: Address, action: ExtendStorage) -> None:
    """Raises as `check_storage_extension`, and Invalid(`funds_insufficient`)."""
    state = env.state
    deal = check_storage_extension(state, env.context.params, action)
    cost = extension_cost(deal, action.epochs)
    _pay(state, sender, cost)
    end = Epoch(deal.end + action.epochs)
    longer = replace(deal, end=end, epochs=deal.epochs + action.epochs)
    state.put(DEALS, deal.id, longer)
    # It stays in the queue of its old end, too. There it is passed over.
    give_up_places(state, epoch_key(deal.end), len(deal.columns))
    enqueue(state, epoch_key(end), deal.id, len(deal.columns))
    env.events.append(DealExtended(deal.id, sender, Amount(cost), end))


def check_storage_end(state: State, sender: Address, action: EndStorage) -> Deal:
    """Raises Invalid: `unknown_deal`, `not_the_owner`."""
    deal = open_deal(state, action.deal)
    if deal.owner != sender:
        raise Invalid("not_the_owner", "only the owner of a file can end its storage")
    return deal


def end_storage(env: Environment, sender: Address, action: EndStorage) -> None:
    """Let one of the next blocks end the deal. Raises as `check_storage_end`."""
    state = env.state
    deal = check_storage_end(state, sender, action)
    _forget(state, deal)
    state.put(DEALS, deal.id, replace(deal, is_closing=True))
    # A deal that still waits for providers keeps its place, and so its pledge, until its turn.
    # Otherwise the same coins could pay for any number of places.
    if not deal.is_waiting:
        enqueue(state, CLOSING, deal.id)


def end_due_deals(env: Environment) -> bool:
    """End deals of the last epoch, and then those that their owners have ended.

    Returns whether all deals of the last epoch have ended. This is so in the last quarter of an
    epoch at the latest.
    """
    state, epoch = env.state, env.context.epoch
    last, columns = epoch_key(max(0, epoch - 1)), 0
    for name in (last, CLOSING):
        while columns < ENDINGS_PER_BLOCK and queue_length(state, name):
            deal = state.get(DEALS, dequeue(state, name))
            columns += 1
            # It may have ended already, or somebody has paid for more epochs. Then it counts as one
            # column in `last`, so it must not end there, also if its owner has ended it.
            if deal is not None and (name == CLOSING or deal.end < epoch):
                end_deal(env, deal)
                columns += len(deal.columns) - 1
    return not queue_length(state, last)


def end_deal(env: Environment, deal: Deal) -> None:
    """Free its providers, and return what was not used to its owner."""
    if not deal.is_closing:
        _forget(env.state, deal)
    for number, column in enumerate(deal.columns):
        if column.heir is not None:
            deal = dismiss_heir(env, deal, number, missed=False)
        if column.holder is not None:
            deal = release_column(env, deal, number)
    paid = sum(column.paid for column in deal.columns)
    unused = len(deal.columns) * deal.epochs - paid - deal.wasted
    rate = deal.rate + deal.rate_surcharge
    refund = Amount(unused * rate + pledge_of(len(deal.columns)))
    wasted = Amount(deal.wasted * rate)
    state = env.state
    # Not before: a deal that its owner has ended must still be ended by a block.
    give_up_places(state, epoch_key(deal.end), len(deal.columns))
    spend(state, refund + wasted)
    credit(state, deal.owner, refund)
    add(state, "reserve", wasted)
    state.put(DEALS, deal.id, None)
    env.events.append(DealEnded(deal.id, deal.owner, refund, wasted))


def spend(state: State, amount: int) -> None:
    """Take units from the escrow. The caller must put them somewhere else in the same block."""
    escrow = state.require(STORAGE_ESCROW)
    state.put(STORAGE_ESCROW, b"", Purse(Amount(escrow.amount - amount)))


def _pay(state: State, sender: Address, cost: int) -> None:
    debit(state, sender, cost)
    escrow = state.require(STORAGE_ESCROW)
    state.put(STORAGE_ESCROW, b"", Purse(Amount(escrow.amount + cost)))


def _forget(state: State, deal: Deal) -> None:
    """Take the deal from all lists, and the file from its readers."""
    unlist_deal(state, deal)
    state.put(GRANTS, deal.id, None)
    hide_deal(state, deal)


def _check_end(state: State, params: Params, end: int, columns: int) -> None:
    queue = state.get(QUEUES, epoch_key(end))
    places = ENDINGS_PER_BLOCK * max(1, 3 * params.epoch_blocks // 4)
    if queue is not None and queue.columns + columns > places:
        raise Unavailable(
            "epoch_full",
            f"too many deals end in epoch {end}; choose one epoch more or less",
            Trait.FULL,
        )
