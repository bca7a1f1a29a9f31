"""Commands about who keeps an object: this node, or storage providers for money."""

from functools import partial
from typing import Annotated, Any, Final

import typer

from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, plain_text, print_table, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.storage.access import ObjectArgument, Owning, use_store
from p2p_aios.cli.storage.deals import (
    days_per_epoch,
    epochs_of,
    find_deals,
    own_deal,
    pay,
    wait_until_stored,
)
from p2p_aios.codec.cid import format_cid, fragment_cid, parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.storage.queries import DealView, GetDeal, get_deal
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import fetch_map, restore_object
from p2p_aios.types.storage import ExtendStorage
from p2p_aios.units import Address, Amount, Cid, format_amount

DEAL_COLUMNS: Final = ("object", "columns", "aios_per_day", "days_left", "deal")
SAMPLES: Final = 4
"""`health` fetches so many fragments of each column."""


def pin(object: ObjectArgument) -> None:
    """Keep a whole object on this node. This needs no key.

    \b
    aios storage pin bafy...
    """
    use_store(partial(restore_object, cid=Cid(object)))
    emit_fields({"pinned": format_cid(Cid(object))})


@spread
def deals(
    owning: Owning,
    object: Annotated[
        bytes | None,
        typer.Argument(parser=checked(parse_cid), metavar="OBJECT", help="Show its deal only."),
    ] = None,
) -> None:
    """List what you pay storage providers for. With an object: who has which part of it.

    \b
    aios storage deals
    aios storage deals bafy...
    """
    account = owning.unlock().address
    if object is not None:
        emit(ask(partial(require_deal, account=account, cid=Cid(object))))
        return
    found = use_store(partial(_list_deals, account=account))
    if current().is_json:
        emit_json(found)
    else:
        rows = [[plain_text(each[column]) for column in DEAL_COLUMNS] for each in found]
        print_table(DEAL_COLUMNS, rows)


async def _list_deals(store: NodeStore, account: Address) -> list[dict[str, Any]]:
    epoch, days = (await store.client.status()).epoch, days_per_epoch(await store.client.params())
    return [
        {
            "deal": deal.id.hex(),
            "object": format_cid(deal.map),
            "columns": f"{deal.stored} of {len(deal.columns)}",
            "aios_per_day": format_amount(Amount(round(deal.rate / days))),
            "days_left": round(max(0.0, (deal.end + 1 - epoch) * days), 2),
        }
        for deal in await find_deals(store.client, account)
    ]


@spread
def extend(
    object: ObjectArgument,
    owning: Owning,
    days: Annotated[float, typer.Option(min=0.001, help="How much longer to keep it.")],
) -> None:
    """Pay storage providers to keep an object for longer.

    \b
    aios storage extend bafy... --days 30
    """
    account, cid = owning.unlock(), Cid(object)

    async def run(store: NodeStore) -> int:
        deal = await require_deal(store.client, account.address, cid)
        epochs = epochs_of(await store.client.params(), days)
        await pay(store.client, account, ExtendStorage(deal.id, epochs))
        return (await store.client.read(get_deal, GetDeal(deal.id))).end

    emit_fields({"object": format_cid(cid), "last_epoch": use_store(run)})


def health(object: ObjectArgument) -> None:
    """Try to read an object: fetch some fragments of each of its columns. This needs no key.

    \b
    aios storage health bafy...
    """
    cid = Cid(object)

    async def run(store: NodeStore) -> dict[str, Any]:
        map_ = await fetch_map(store, cid)
        step = -(-len(map_.rows) // SAMPLES)
        rows = map_.rows[::-step]  # the last segment is always among them
        lost = [
            column
            for column in range(len(map_.rows[0]))
            if not all([await store.get(fragment_cid(row[column])) for row in rows])
        ]
        there = len(map_.rows[0]) - len(lost)
        state = "complete" if not lost else "damaged" if there >= map_.needed else "lost"
        return {
            "object": format_cid(cid),
            "state": state,
            "columns": len(map_.rows[0]),
            "readable_columns": there,
            "needed_columns": map_.needed,
        }

    found = use_store(run)
    emit_fields(found)
    if found["state"] != "complete":
        warn(f"Some parts cannot be read now: aios storage repair {format_cid(cid)}")


@spread
def repair(object: ObjectArgument, owning: Owning) -> None:
    """Calculate the lost parts of an object from the others.

    Storage providers do this by themselves. This helps if your node has parts that they cannot
    find.

    \b
    aios storage repair bafy...
    """
    account, cid = owning.unlock().address, Cid(object)

    async def run(store: NodeStore) -> int:
        was_kept = cid in await store.list_objects()
        restored = await restore_object(store, cid)
        deal = await own_deal(store.client, account, cid)
        if deal is not None:
            await wait_until_stored(store.client, deal.id)
            if not was_kept:
                await store.release(cid)  # the providers have it now
        return restored

    emit_fields({"object": format_cid(cid), "restored_fragments": use_store(run)})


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


def unknown_object() -> Invalid:
    return Invalid("unknown_object", "you store no such object: see `aios storage ls`")
