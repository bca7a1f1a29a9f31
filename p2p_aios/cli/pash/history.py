"""`aios pash history`: the past rewards of an account."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple

import typer

from p2p_aios.cli.shell.arguments import (
    KEY_DEFAULT,
    OwnerArgument,
    OwnerOption,
    checked,
    choose_owner,
)
from p2p_aios.cli.shell.display import emit_json, print_table, text_of
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.crypto.keys import format_address
from p2p_aios.types.contribution import RewardPaid
from p2p_aios.units import Address, Height, Millis, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk import Client
    from p2p_aios.types.views import BlockView

COLUMNS: Final = ("epoch", "reward", "paid at", "height", "contributor")


class _Reward(NamedTuple):
    event: RewardPaid
    height: Height
    timestamp_ms: Millis


def history(
    owner: OwnerArgument = KEY_DEFAULT,
    key: OwnerOption = None,
    count: Annotated[
        int, typer.Option("--count", "-n", min=1, help="Largest number of rewards.")
    ] = 20,
) -> None:
    """List the past rewards of an account, newest first. The node needs histories of accounts.

    The owner of a validator gets its rewards, so they are listed there.

    \b
    aios pash history
    aios pash history aios1... --count 100 --json
    """
    address = checked(choose_owner)(owner, key)
    found = ask(lambda client: _read(client, address, count))
    if current().is_json:
        emit_json(
            [
                {
                    "epoch": reward.event.epoch,
                    "amount": str(reward.event.amount),
                    "height": reward.height,
                    "timestamp_ms": reward.timestamp_ms,
                    "contributor": format_address(reward.event.contributor),
                }
                for reward in found
            ]
        )
        return
    print_table(COLUMNS, [_row(reward) for reward in found])


def _row(reward: _Reward) -> tuple[str, ...]:
    return (
        str(reward.event.epoch),
        format_amount(reward.event.amount),
        text_of(reward.timestamp_ms, Millis),
        str(reward.height),
        format_address(reward.event.contributor),
    )


async def _read(client: "Client", address: Address, count: int) -> list[_Reward]:
    """Look at the blocks in which the account received something."""
    from p2p_aios.sdk.histories import walk_history

    found: list[_Reward] = []
    seen = None
    async for entry in walk_history(client, address):
        height = entry.place.height
        if entry.received and height != seen:
            seen = height
            block = await client.block(height, has_outcome=True)
            found += [
                _Reward(event, height, entry.timestamp_ms)
                for event in _rewards_in(block)
                if event.recipient == address
            ]
        if len(found) >= count:
            break
    return found[:count]


def _rewards_in(block: "BlockView") -> Iterator[RewardPaid]:
    """Rewards are paid by a block itself, or when a contributor does new work."""
    if block.outcome is None:
        return
    for events in (block.outcome.events, *(each.events for each in block.outcome.receipts)):
        yield from (event for event in events if isinstance(event, RewardPaid))
