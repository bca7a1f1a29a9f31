"""`aios db`: checks, replays, archives, compacts and migrates the chain on disk."""

import shlex
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.db import archives
from p2p_aios.cli.shell.arguments import ConfigOption, checked, parse_owner
from p2p_aios.cli.shell.display import emit, emit_fields
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress, open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.errors import Corrupt
from p2p_aios.system.terminal import say
from p2p_aios.units import format_amount

if TYPE_CHECKING:
    from testnet.migration.migrate import MigrationReport

app = new_group("Check, replay, archive, compact and migrate a chain.")
app.command()(archives.archive)


@app.command()
def check(config: ConfigOption = Path("node.toml")) -> None:
    """Check all blocks and the whole state for damage. This changes nothing.

    The command lists all problems, and returns status 4 if there are any. Stop the node first.

    \b
    aios db check --config mynode/node.toml
    """
    from p2p_aios.node.config import load_config
    from p2p_aios.node.maintenance import check_node

    settings = load_config(config)
    with open_steps() as show:
        report = check_node(settings, lambda step, done, total: show(step, done / max(1, total)))
    told: dict[str, Any] = asdict(report)
    problems = told.pop("problems")
    if problems:
        folder = settings.node.data / "chain"
        if not current().is_json:
            emit_fields(told)
            say(*(f"- {problem}" for problem in problems))
        raise Corrupt(
            "chain_unsound",
            f"{folder} is damaged; move it away, and the node downloads the chain again; keep the "
            "journal next to it, which records what a validator has signed",
            problems=list(problems),
        )
    emit_fields({**told, "verdict": "sound"})


@app.command()
def replay(
    config: ConfigOption = Path("node.toml"),
    program: Annotated[
        str | None,
        typer.Option(
            metavar="MODULE:NAME",
            help="The NodeProgram of a chain with chapters of its own. Its code runs here.",
        ),
    ] = None,
    scratch: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Where the new state is kept meanwhile. Default: the folder for temporary files.",
        ),
    ] = None,
    archive: Annotated[
        str | None,
        typer.Option(
            "--archive",
            metavar="ARCHIVE",
            help="Begin with the blocks of this archive: its name, or its folder.",
        ),
    ] = None,
) -> None:
    """Execute all blocks again with the rules of this program, and compare the results.

    This changes nothing, and the node may go on running. So you can try a new version of AIOS
    before your node uses it. The command names the first block and field that differ, and then
    returns status 4.

    A node that lacks old blocks needs an archive (`aios db archive`). Nothing in it is trusted.

    \b
    aios db replay --config mynode/node.toml
    aios db replay --config mynode/node.toml --archive bafy...
    """
    from p2p_aios.node.archive.api import replay_node
    from p2p_aios.node.config import load_config

    with open_progress("blocks") as show:
        done = replay_node(load_config(config), program, scratch, archive, ask, show)
    emit_fields({**asdict(done), "block": done.block.hex(), "verdict": "same"})


@app.command()
def compact(config: ConfigOption = Path("node.toml")) -> None:
    """Free the disk space that the chain no longer uses.

    Until it is done, this needs additional space for a copy of the chain. You can interrupt it at
    any time. Stop the node first.

    \b
    aios db compact --config mynode/node.toml
    """
    from p2p_aios.node.config import load_config
    from p2p_aios.node.maintenance import compact_node

    emit_fields(asdict(compact_node(load_config(config))))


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
    """Carry a node or testnet of release 0.1.0a1 over to a new chain. OLD stays as it is.

    Balances and validators go into a new genesis. Keys, settings, data and blobs are copied. Models
    become model folders, and the history becomes JSON Lines. Stop the old nodes first. All
    operators of one chain must use the same --height.

    \b
    mv -T .testnet .testnet-old && aios db migrate .testnet-old .testnet
    aios db migrate mynode mynode-new --height 86400
    """
    from testnet.migration.migrate import migrate_folder

    holder = None if payer is None else checked(parse_owner)(payer)
    report = migrate_folder(old, new, height, holder, open_progress)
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
