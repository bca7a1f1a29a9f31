"""`aios btc`: measures how much bitcoin has not moved for five years."""

from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.bitcoin.order import Activity
from p2p_aios.cli.shell.clusters import RayTokenOption, check_cluster
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Unavailable
from p2p_aios.system.terminal import say, warn
from p2p_aios.types.oracle import DormantReport

if TYPE_CHECKING:
    from p2p_aios.bitcoin.api import DormantBitcoin, StepPool
    from p2p_aios.ledger.api import OracleView, Reporter

SATOSHIS: Final = 100_000_000
"""In a bitcoin."""

app = new_group("Measure how much bitcoin is dormant.")


@app.callback()
def group() -> None:
    """Measure how much bitcoin is dormant. The token supply follows this amount."""


BlocksOption = Annotated[
    Path | None,
    typer.Option(metavar="FOLDER", help="Folder `blocks` in the data folder of Bitcoin Core."),
]
CoreOption = Annotated[
    str | None,
    typer.Option(metavar="URL", help="Instead of --blocks: a running Bitcoin Core with -rest."),
]
RayOption = Annotated[
    str | None,
    typer.Option(
        metavar="HOST:PORT",
        help="Instead of --jobs: read files on all machines of your Ray cluster. All must see the "
        "same files and the folder --work.",
    ),
]
JobsOption = Annotated[int, typer.Option(min=1, max=64, help="Processes that read files.")]


@app.command()
def oracle() -> None:
    """Show when the chain asks for dormant bitcoin, and what validators have reported.

    The date counts in the time of bitcoin blocks. `aios btc height` finds its block.

    \b
    aios btc oracle
    """
    from p2p_aios.ledger.api import OraclePhase, OracleView

    found = _read_oracle()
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


@app.command()
def height(
    date: Annotated[
        str | None,
        typer.Argument(
            metavar="DATE",
            help="Day in UTC, such as 2026-01-03. Default: the next date of the chain's oracle.",
        ),
    ] = None,
    blocks: BlocksOption = None,
    core: CoreOption = None,
    jobs: JobsOption = 2,
) -> None:
    """Find the first bitcoin block of a day, for a snapshot.

    Without DATE, this is the block that validators have to scan next. Dates count in the time of
    the blocks: the median of a block and the ten before it.

    \b
    aios btc height --blocks ~/.bitcoin/blocks
    aios btc height 2026-01-03 --blocks ~/.bitcoin/blocks
    """
    from p2p_aios.bitcoin.api import find_network, read_chain, shown_hash

    source = _source(blocks, core)
    start = _read_oracle().date_s if date is None else int(_parse_day(date).timestamp())
    with open_progress("Reading headers") as report:
        chain = read_chain(source, jobs, report)
    found = chain.first_after(start)
    if found is None:
        raise Unavailable("bitcoin_block_early", "there is no bitcoin block of this date yet")
    depth = chain.height - found
    emit_fields(
        {
            "height": found,
            "block hash": shown_hash(bytes(chain.blocks["hash"][found])),
            "later blocks": depth,
            "network": find_network(chain.blocks),
        }
    )


def _parse_day(text: str) -> datetime:
    try:
        return datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=UTC)
    except ValueError:
        raise typer.BadParameter("write the day as 2026-01-03") from None


def _source(blocks: Path | None, core: str | None) -> str:
    if (blocks is None) == (core is None):
        raise typer.BadParameter("give either --blocks or --core")
    return core or str(blocks and blocks.absolute())


@app.command()
def scan(
    snapshot: Annotated[
        Path, typer.Argument(help="Snapshot that `bitcoin-cli dumptxoutset` has written.")
    ],
    blocks: BlocksOption = None,
    core: CoreOption = None,
    cookie: Annotated[
        Path | None,
        typer.Option(help="File .cookie of a Bitcoin Core before version 30, for --core."),
    ] = None,
    activity: Annotated[
        Activity,
        typer.Option(help="What wakes an address: only spending, as for AIOS, or also receiving."),
    ] = Activity.SPEND,
    height: Annotated[
        int | None, typer.Option(min=0, help="Refuse a snapshot of another height.")
    ] = None,
    jobs: JobsOption = 2,
    work: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="For unfinished scans. The main network needs 3 GB. Default: ~/.aios/btc.",
        ),
    ] = None,
    plot: Annotated[
        Path | None, typer.Option(help="Also draw the result: .png, .svg or .pdf.")
    ] = None,
    ray: RayOption = None,
    ray_token_file: RayTokenOption = None,
) -> None:
    """Add up the bitcoin that has not moved for five years before a block.

    If you interrupt the command, the next one goes on with the same scan.

    \b
    aios btc scan utxo.dat --blocks ~/.bitcoin/blocks
    aios btc scan utxo.dat --core http://127.0.0.1:8332 --plot dormant.png
    aios btc scan /nfs/utxo.dat --blocks /nfs/blocks --work /nfs/btc \\
        --ray 192.168.1.5:6379 --ray-token-file ray.token
    """
    # Imported here, because numpy is large.
    from p2p_aios.bitcoin.api import BitcoinScan, scan_dormant

    file_format = picture_format(plot) if plot else ""
    wanted = BitcoinScan(
        snapshot.absolute(),
        _source(blocks, core),
        (work or current().home / "btc").absolute(),
        activity,
        height,
        str(cookie or ""),
        jobs,
    )
    pool = None if ray is None else _open_ray(ray, ray_token_file)
    found = scan_dormant(wanted, open_progress, warn, pool)
    if plot is not None:
        from p2p_aios.cli.btc.figure import draw_dormant

        write_file(plot, draw_dormant(found, file_format))
    _show(found)


def _open_ray(address: str, token_file: Path | None) -> "StepPool":
    from compute.cluster.scan_steps import open_ray_pool

    check_cluster(address, token_file)
    return open_ray_pool(address, token_file)


def _show(found: "DormantBitcoin") -> None:
    if current().is_json:
        emit_json(asdict(found))
        return
    emit_fields(
        {
            "height": found.height,
            "block hash": found.block_hash,
            "dormant": _in_bitcoin(found.dormant_sat),
            "coins": found.coins,
            "addresses": found.addresses,
            "network": found.network,
        }
    )
    for title, parts in (("age", found.ages), ("script", found.types)):
        say()
        rows = [
            [each.name, _in_bitcoin(each.dormant_sat), str(each.coins), str(each.addresses)]
            for each in parts
        ]
        print_table([title, "dormant", "coins", "addresses"], rows)


def _read_oracle() -> "OracleView":
    """Raises Invalid(`oracle_absent`), and as `ask`."""
    from p2p_aios.ledger.api import NoParameters, get_oracle

    return ask(lambda client: client.read(get_oracle, NoParameters()))


def _date(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M")


def _told(report: DormantReport) -> str:
    return f"{_in_bitcoin(report.dormant_sat)} after bitcoin block {report.height}"


def _state(reporter: "Reporter") -> str:
    if reporter.report is not None:
        return _told(reporter.report) + (" (late)" if reporter.is_late else "")
    return "none" if reporter.seal is None else "sealed"


def _in_bitcoin(satoshis: int) -> str:
    """An amount for people, with all its digits."""
    return f"{satoshis // SATOSHIS:,}.{satoshis % SATOSHIS:08} BTC"
