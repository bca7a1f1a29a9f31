"""Orders and finds the deals for stored objects (`ledger.storage`)."""

import math
from collections.abc import Callable
from dataclasses import replace
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.storage.deals import least_surcharge
from p2p_aios.ledger.storage.queries import (
    DealView,
    FindDeal,
    GetDeal,
    ListDeals,
    ListProviders,
    ProviderView,
    find_deal,
    get_deal,
    list_deals,
    list_providers,
)
from p2p_aios.params import Params
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.decoding import columns_of
from p2p_aios.storage.objects.encoding import TESTNET_CODE
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.types.storage import ExtendStorage, FragmentMap, OrderStorage
from p2p_aios.units import Address, Cid, Hash

PROVIDERS_LEAST: Final = 3
SPARE_OFFERS: Final = 2
"""The price is enough for so many more providers than needed. They can take over lost columns."""
LONGER_PART: Final = 16
"""If the last epoch is full, a file is kept for about one part in so many longer, at most."""
POLL_S: Final = 1.0
STORED_S_MAX: Final = 1800.0
"""How long to wait for the providers."""
DAY_MS: Final = 24 * 3600 * 1000
OnProgress = Callable[[str, float], None]
"""Gets the title of a step, and the share of it that is done, from 0 to 1."""


async def offers_of(client: Client) -> list[ProviderView]:
    """Providers that take new columns, the cheapest first."""
    found: list[ProviderView] = []
    while page := await client.read(
        list_providers, ListProviders(found[-1].address if found else None)
    ):
        found += page
    return sorted((each for each in found if not each.is_leaving), key=lambda each: each.price)


def choose_code(providers: int) -> ErasureCode:
    """4 of 7 columns, or fewer if there are fewer providers. Raises Invalid(`providers_few`)."""
    if providers < PROVIDERS_LEAST:
        raise Invalid(
            "providers_few",
            f"there are {providers} storage providers, and a deal needs {PROVIDERS_LEAST}: store "
            "the file without --days",
        )
    count = min(TESTNET_CODE[1], providers)
    return ErasureCode(max(2, count * TESTNET_CODE[0] // TESTNET_CODE[1]), count)


def epochs_of(params: Params, days: float) -> int:
    """Number of epochs that last at least so many days."""
    return max(1, math.ceil(days / days_per_epoch(params)))


def days_per_epoch(params: Params) -> float:
    return params.epoch_blocks * params.block_interval_ms / DAY_MS


async def order_deal(
    client: Client,
    account: KeyPair,
    cid: Cid,
    map_: FragmentMap,
    epochs: int,
    on_progress: OnProgress,
) -> Hash:
    """Pay for the storage of an object, and wait until providers have it. Returns the deal's id.

    If there is a deal for it already, from a call that was interrupted or from an earlier time,
    that one is made as long as needed.

    Raises Unavailable(`room_scarce`, `deal_pending`), and as `Client.send_and_wait`.
    """
    end = await current_epoch(client) + epochs
    deal = await own_deal(client, account.address, cid)
    if deal is None:
        try:
            await pay(client, account, await _make_order(client, cid, map_, epochs))
        except Invalid:
            # An earlier order may have become final meanwhile. Then the chain refuses this one.
            if await own_deal(client, account.address, cid) is None:
                raise
        deal = await client.read(find_deal, FindDeal(account.address, cid))
    if deal.end < end:
        await pay(client, account, ExtendStorage(deal.id, end - deal.end))
    return await wait_until_stored(client, deal.id, on_progress)


async def current_epoch(client: Client) -> int:
    """From the last block, which a client can check. Somebody who names a later epoch could make
    the owner pay for more."""
    return (await client.block()).header.epoch


async def own_deal(client: Client, account: Address, cid: Cid) -> DealView | None:
    """The deal of this account for an object. None only if the node says, or proves, that there is
    none: after any other error, nobody may believe that a grant is gone."""
    try:
        return await client.read(find_deal, FindDeal(account, cid))
    except Invalid as fault:
        if not fault.has(Trait.ABSENT):
            raise
        return None


async def require_deal(client: Client, account: Address, cid: Cid) -> DealView:
    """The deal of this account for an object. Raises Invalid(`unknown_object`) if there is none."""
    deal = await own_deal(client, account, cid)
    if deal is None:
        raise Invalid(
            "unknown_object",
            "no provider keeps this object for you: store the file with `aios storage put --days "
            "30`, and use the CID that this prints",
        )
    return deal


async def _make_order(client: Client, cid: Cid, map_: FragmentMap, epochs: int) -> OrderStorage:
    """Raises Unavailable(`room_scarce`)."""
    columns = columns_of(map_)
    leaves = columns[0].leaves
    prices = [each.price for each in await offers_of(client) if each.room - each.used >= leaves]
    if len(prices) < len(columns):
        raise Unavailable(
            "room_scarce",
            f"only {len(prices)} of {len(columns)} providers have enough room: try later",
        )
    price = prices[: len(columns) + SPARE_OFFERS][-1]
    return OrderStorage(
        tuple(column.root for column in columns),
        leaves,
        map_.needed,
        cid,
        epochs,
        price=price,
        surcharge=least_surcharge(price),
    )


async def pay(client: Client, account: KeyPair, order: OrderStorage | ExtendStorage) -> None:
    """Send an order, and wait until it is final.

    If too many deals end in the same epoch, the file is kept a little longer.

    Raises Unavailable(`epoch_full`) if the next epochs are full, too, and as `send_and_wait`.
    """
    more = 0
    while True:
        try:
            await client.send_and_wait(account, replace(order, epochs=order.epochs + more))
            return
        except Unavailable as fault:
            if not fault.has(Trait.FULL) or more > order.epochs // LONGER_PART:
                raise
        more = 2 * more + 1


async def wait_until_stored(client: Client, id: Hash, on_progress: OnProgress) -> Hash:
    """Wait until all columns have a provider. Returns the id of the deal.

    Raises Unavailable(`deal_pending`) after the time-out. The deal goes on.
    """
    with trio.move_on_after(STORED_S_MAX):
        while True:
            deal = await client.read(get_deal, GetDeal(id))
            on_progress("Waiting for providers", deal.stored / len(deal.columns))
            if deal.stored == len(deal.columns):
                return id
            await trio.sleep(POLL_S)
    raise Unavailable(
        "deal_pending",
        f"not all providers have their part yet; let your node run, and look at it later: deal "
        f"{id.hex()}",
    )


async def find_deals(client: Client, account: Address) -> list[DealView]:
    """All deals that this account has ordered and that have not ended."""
    found: list[DealView] = []
    while page := await client.read(list_deals, ListDeals(account, after=len(found))):
        found += page
    return found
