"""Arguments and options that several commands of `aios job` share."""

from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import checked, parse_short_id
from p2p_aios.units import Amount, Hash, parse_amount


def parse_job_id(text: str) -> Hash:
    """Read an id, also as the Batch API writes it. Raises as `parse_short_id`."""
    from p2p_aios.types.batch_api import BATCH_PREFIX

    return parse_short_id(text.removeprefix(BATCH_PREFIX))


JobIdArgument = Annotated[bytes, typer.Argument(parser=checked(parse_job_id), metavar="ID")]
MaxCostOption = Annotated[
    str | None,
    typer.Option(metavar="AMOUNT", help="The most AIOS for this job, with fees and repeats."),
]
QuoteOption = Annotated[bool, typer.Option("--quote", help="Show the price, and order nothing.")]


def parse_coins(text: str | None) -> Amount | None:
    """Read an option that is an amount of AIOS."""
    return None if text is None else checked(parse_amount)(text)


def check_quoting(*, is_quote: bool, is_local: bool) -> None:
    """Refuse to calculate for somebody who has only asked for a price."""
    if is_quote and is_local:
        raise typer.BadParameter("--local is free, so it has no --quote")
