"""`aios db migrate`. The other commands of the group are in `p2p_aios.cli.db.commands`."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.db.commands import app as app
from p2p_aios.cli.shell.arguments import checked, parse_owner
from p2p_aios.cli.shell.display import emit, emit_fields
from p2p_aios.cli.shell.session import current
from p2p_aios.system.terminal import say
from p2p_aios.units import format_amount

if TYPE_CHECKING:
    from testnet.migration.migrate import MigrationReport


@app.command()
def migrate(
    old: Annotated[Path, typer.Argument(metavar="OLD", help="Folder of a node or of a testnet.")],
    new: Annotated[Path, typer.Argument(metavar="NEW", help="Folder to create.")],
    height: Annotated[
        int | None,
        typer.Option(min=0, help="Keep the state after this block. Default: the last one."),
    ] = None,
    payer: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="With more than 4,096 accounts: who gets the smallest balances, to pay them out.",
        ),
    ] = None,
) -> None:
    """Carry a node or testnet of commit a59466b over to a new chain. OLD stays as it is.

    Balances and validators go into a new genesis. Keys, settings, data and blobs are copied. Models
    become model folders, and the history becomes JSON Lines. Stop the old nodes first. All
    operators of one chain must use the same --height.

    \b
    mv -T .testnet .testnet-old && aios db migrate .testnet-old .testnet
    aios db migrate mynode mynode-new --height 86400
    """
    from testnet.migration.migrate import migrate_folder

    holder = None if payer is None else checked(parse_owner)(payer)
    report = migrate_folder(old, new, height, holder)
    if current().is_json:
        emit(report)
        return
    emit_fields(_carried_over(report, new))
    left_behind = [f"- {line}" for line in _left_behind(report)]
    for line in ("", "Not carried over:", *left_behind, "", *_next_steps(report, new)):
        say(line)


def _carried_over(report: "MigrationReport", new: Path) -> dict[str, str]:
    from testnet.migration.migrate import ARCHIVE, MODELS

    return {
        "old_chain": report.old_chain_id.hex(),
        "height": str(report.height),
        "new_chain": report.chain_id.hex(),
        "validators": str(report.validators),
        "accounts": f"{report.accounts:,}, with {format_amount(report.balances)} AIOS",
        "refunded": f"{format_amount(report.refunded)} AIOS of these, from open tasks and jobs",
        "blobs": f"{report.blobs:,}, kept for ever",
        "models": f"{len(report.models):,}, in {new / MODELS}" if report.models else "none",
        "archive": f"{report.blocks:,} blocks, and all tasks and jobs, in {new / ARCHIVE}",
    }


def _left_behind(report: "MigrationReport") -> Iterator[str]:
    if report.later_transactions:
        yield f"transactions after height {report.height}: {report.later_transactions:,}"
    if report.open_tasks or report.open_jobs:
        yield f"open tasks: {report.open_tasks}, open jobs: {report.open_jobs}; submit them again"
    yield from (f"the model of task {task}: its blob is gone" for task in report.missing_models)
    yield from (f"blob {cid}: its file is damaged" for cid in report.damaged_blobs)
    yield from (f"{file}: keep it there, the node needs it" for file in report.outside_files)
    yield "the registrations of contributors; they register again when they start"
    yield (
        f"{format_amount(report.to_reserve)} AIOS of the chain's treasury and unpaid rewards; "
        "they are in the reserve"
    )


def _next_steps(report: "MigrationReport", new: Path) -> Iterator[str]:
    from testnet.migration.migrate import OWED_FILE

    if report.config is None:
        yield f"Start it: aios testnet up --dir {shlex.quote(str(new))}"
    else:
        yield "Check that all other operators have the same new chain."
        yield f"Then start it: aios node run --config {shlex.quote(str(new / report.config))}"
    if report.owed_accounts:
        owed = shlex.quote(str(new / OWED_FILE))
        yield f"The payer owes {report.owed_accounts:,} accounts their coins: aios tx batch {owed}"
