"""`aios supply`: the token supply of the past and of the next years."""

from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.display import emit_json, print_table
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.supply.curve import DatedPoint, read_curve
from p2p_aios.units import AIOS, format_amount

app = typer.Typer(add_completion=False)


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
    points = ask(lambda client: read_curve(client, years))
    if plot is not None:
        from p2p_aios.cli.supply.figure import draw_supply

        write_file(plot, draw_supply(points, file_format))
    if current().is_json:
        emit_json([_flat(point) for point in points])
        return
    columns = ("date (UTC)", "", "circulating", "reserve", "block reward")
    print_table(columns, [_row(point) for point in points])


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
