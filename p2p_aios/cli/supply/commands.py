"""`aios supply`: the token supply of the past and of the next years."""

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.blob.files import write_file
from p2p_aios.cli.shell.display import emit_json, print_table
from p2p_aios.cli.shell.pictures import picture_format
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.ledger.money.projection import SupplyPoint, project_supply
from p2p_aios.ledger.money.queries import list_supply_steps
from p2p_aios.ledger.query import NoParameters
from p2p_aios.units import AIOS, Millis, format_amount

if TYPE_CHECKING:
    from p2p_aios.params import Params
    from p2p_aios.sdk import Client

YEAR_MS: Final = 31_557_600_000
EXPECTED_POINTS: Final = 20
SHORT_ERA_PARTS: Final = 4
"""Points in an era that is shorter than a year, as on the testnet's preset `fast`."""

app = typer.Typer(add_completion=False)


@dataclass(frozen=True, slots=True)
class DatedPoint:
    """The supply at a time."""

    timestamp_ms: Millis
    supply: SupplyPoint
    event: str
    """Why this point is shown: `started`, `minted`, `burned`, `rewards_changed`, `now` or
    `expected`."""
    change: int = 0
    """Units that were minted or burned just before."""


@app.command()
def supply(
    years: Annotated[
        int | None,
        typer.Option(min=1, max=200, help="How far to look ahead. Default: five eras, 20 years."),
    ] = None,
    plot: Annotated[
        Path | None, typer.Option(help="Also draw the curve: .png, .svg or .pdf.")
    ] = None,
) -> None:
    """Show the token supply of the past and of the next years.

    The past has a line for each time at which coins were minted or burned, or the block reward
    changed. The future assumes that the amount of dormant bitcoin stays the same, and that all
    rewards are paid.

    \b
    aios supply
    aios supply --years 40 --plot supply.png
    """
    file_format = picture_format(plot) if plot else ""
    points = ask(lambda client: _read_curve(client, years))
    if plot is not None:
        from p2p_aios.cli.supply.figure import draw_supply

        write_file(plot, draw_supply(points, file_format))
    if current().is_json:
        emit_json([_flat(point) for point in points])
        return
    columns = ("date (UTC)", "", "circulating", "reserve", "block reward")
    print_table(columns, [_row(point) for point in points])


async def _read_curve(client: "Client", years: int | None) -> list[DatedPoint]:
    header = (await client.block()).header
    now = await client.supply(header.height)
    known = SupplyPoint(now.height, now.circulating, now.reserve, now.burn_debt, now.block_reward)
    return [
        *await _read_past(client),
        DatedPoint(header.timestamp_ms, known, "now"),
        *_expect(known, header.timestamp_ms, await client.params(), years),
    ]


async def _read_past(client: "Client") -> list[DatedPoint]:
    points: list[DatedPoint] = []
    for step in await client.read(list_supply_steps, NoParameters()):
        event = "rewards_changed" if points else "started"
        if step.minted or step.burned:
            event = "minted" if step.minted else "burned"
        found = SupplyPoint(
            step.height, step.circulating, step.reserve, step.burn_debt, step.block_reward
        )
        points.append(DatedPoint(step.timestamp_ms, found, event, step.minted or step.burned))
    return points


def _expect(
    now: SupplyPoint, now_ms: int, params: "Params", years: int | None
) -> Iterator[DatedPoint]:
    era_ms = params.era_epochs * params.epoch_blocks * params.block_interval_ms
    step_ms = YEAR_MS if years or era_ms > YEAR_MS else era_ms // SHORT_ERA_PARTS
    step = step_ms // params.block_interval_ms
    coming = project_supply(now, params, step, years or EXPECTED_POINTS)
    for number, point in enumerate(coming, 1):
        yield DatedPoint(Millis(now_ms + number * step_ms), point, "expected")


def _flat(point: DatedPoint) -> dict[str, object]:
    told = {"timestamp_ms": point.timestamp_ms, "event": point.event, "change": point.change}
    return told | asdict(point.supply)


def _row(point: DatedPoint) -> list[str]:
    is_exact = point.event != "expected"
    date = datetime.fromtimestamp(point.timestamp_ms / 1000, UTC)
    found, event = point.supply, point.event.replace("_", " ")
    return [
        date.strftime("%Y-%m-%d %H:%M" if is_exact else "%Y-%m-%d"),
        f"{event} {point.change // AIOS:,}" if point.change else event,
        f"{found.circulating // AIOS:,}",
        f"{found.reserve // AIOS:,}",
        format_amount(found.block_reward),
    ]
