"""`aios btc oracle`: what the chain asks about bitcoin, and what its validators have reported."""

from datetime import UTC, datetime
from typing import Final

from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.oracle.queries import OracleView, get_oracle
from p2p_aios.ledger.oracle.records import OraclePhase, Reporter
from p2p_aios.ledger.query import NoParameters
from p2p_aios.system.terminal import say
from p2p_aios.types.oracle import DormantReport

SATOSHIS: Final = 100_000_000
"""In a bitcoin."""


def show_oracle() -> None:
    """Show when the chain asks for dormant bitcoin, and what validators have reported.

    The date counts in the time of bitcoin blocks. `aios btc height` finds its block.

    \b
    aios btc oracle
    """
    found = read_oracle()
    if current().is_json:
        emit_json(schema.to_json(found, OracleView))
        return
    asks = found.phase in (OraclePhase.SEALING, OraclePhase.REPORTING)
    emit_fields(
        {
            "next date (UTC)": _date(found.date_s),
            "validators are asked": _date(found.asks_s),
            "phase": found.phase.name.lower(),
            "until height": found.deadline if asks else "-",
            "supply follows": "the genesis" if found.followed is None else _told(found.followed),
        }
    )
    if found.reporters:
        say()
        rows = [
            [format_address(each.validator), str(each.weight), _state(each)]
            for each in found.reporters
        ]
        print_table(("validator", "weight", "last report"), rows)


def read_oracle() -> OracleView:
    """Raises Invalid(`oracle_absent`), and as `ask`."""
    return ask(lambda client: client.read(get_oracle, NoParameters()))


def _date(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M")


def _told(report: DormantReport) -> str:
    return f"{in_bitcoin(report.dormant_sat)} after bitcoin block {report.height}"


def _state(reporter: Reporter) -> str:
    if reporter.report is not None:
        return _told(reporter.report) + " (late)" * reporter.is_late
    return "none" if reporter.seal is None else "sealed"


def in_bitcoin(satoshis: int) -> str:
    """An amount for people, with all its digits."""
    return f"{satoshis // SATOSHIS:,}.{satoshis % SATOSHIS:08} BTC"
