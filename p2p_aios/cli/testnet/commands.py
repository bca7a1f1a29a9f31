"""`aios testnet`: a whole network on this machine, for development and demonstration.

Heavy modules are imported where they are used: `aios testnet --help` loads this file.
"""

import os
import shlex
import sys
import time
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.bases import allowed_bases, allowed_batches, fetch_allowed
from p2p_aios.cli.shell.display import emit_either, emit_json
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_phases
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.testnet import guests
from p2p_aios.cli.testnet.demo import demo
from p2p_aios.cli.testnet.processes import Folder, kill, logs
from p2p_aios.cli.testnet.qa import qa
from p2p_aios.cli.testnet.train import train
from p2p_aios.params import PRESETS
from p2p_aios.system.terminal import escape, say, warn
from testnet.folder.layout import DEFAULT_ROOT, Layout, invite, layout_at, read_plan, variables

PIPE_COLUMNS: Final = 160
EXIT_DOWN: Final = 3
"""Exit status of `status` where nothing runs."""

app = new_group("Run a whole AIOS network on this machine.")
app.command()(train)
app.command()(demo)

BitcoinOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FOLDER",
        help="Let the supply follow a small bitcoin chain: data folder of Bitcoin Core.",
    ),
]
ModulesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--allow-module",
        metavar="PATH",
        help="Nodes and contributors may run this PyTorch module. Repeat it for more.",
    ),
]
BasesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--allow-base",
        metavar="MODEL",
        help="Nodes and contributors accept this pretrained model. Repeat it for more.",
    ),
]
BatchesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--allow-batch",
        metavar="MODEL",
        help="Run and audit batch jobs with this pretrained model; `tables` for none. Repeat it "
        "for more. Default: 'sentence-transformers/*', 'HuggingFaceTB/*' and each --allow-base.",
    ),
]


@app.command()
def up(
    nodes: Annotated[int | None, typer.Option(help="Number of validators. Default: 4.")] = None,
    workers: Annotated[int | None, typer.Option(help="Number of contributors. Default: 3.")] = None,
    preset: Annotated[
        str | None, typer.Option(help=f"Parameters: {', '.join(PRESETS)}. Default: fast.")
    ] = None,
    root: Folder = DEFAULT_ROOT,
    detach: Annotated[bool, typer.Option("--detach", "-d", help="Run in the background.")] = False,
    no_ray: Annotated[
        bool, typer.Option("--no-ray", help="Start only nodes, without Ray and contributors.")
    ] = False,
    bitcoin: BitcoinOption = None,
    modules: ModulesOption = None,
    bases: BasesOption = None,
    batches: BatchesOption = None,
    host: guests.HostOption = None,
    fresh: Annotated[
        bool, typer.Option("--fresh", help="Replace the old chain and its keys with new ones.")
    ] = False,
    _json: JsonOption = False,
) -> None:
    """Start nodes, a Ray cluster and contributors, until you press Ctrl-C.

    The testnet is stored in a folder. If you start it again, it continues the same chain.

    \b
    aios testnet up
    aios testnet up --nodes 7 --workers 2 --preset mainnet
    aios testnet up --detach && aios testnet status
    aios testnet up --host 192.0.2.2 --detach
    aios testnet up --bitcoin ~/.bitcoin/regtest
    aios testnet up --allow-module nets.small:Net
    """
    from testnet.starting import check_start, prepare_start

    layout = layout_at(root)
    check_start(layout, host)
    accepted = allowed_bases(bases or ())
    fetch_allowed(accepted)
    fetch_allowed(batched := allowed_batches(batches or ()))
    opened = prepare_start(
        layout,
        host,
        is_fresh=fresh,
        nodes=nodes,
        workers=workers,
        preset=preset,
        has_ray=False if no_ray else None,
        bitcoin=None if bitcoin is None else str(bitcoin.absolute()),
        modules=tuple(modules) if modules else None,
        bases=accepted.names or None,
        batches=batched.names if batches else None,
    )
    if opened:
        guests.warn_of_opening(opened.url, opened.certificate)
    _start(layout, is_detached=detach)


@app.command()
def down(root: Folder = DEFAULT_ROOT, _json: JsonOption = False) -> None:
    """Stop the testnet. Processes that do not stop in time are killed.

    \b
    aios testnet down
    """
    import trio

    from testnet.ensemble.api import take_down

    begun_s = time.monotonic()
    ended = trio.run(take_down, layout_at(root))
    took_s = round(time.monotonic() - begun_s, 1)
    if current().is_json:
        emit_json({"was_running": ended.was_running, "ended": ended.ended, "took_s": took_s})
    elif ended.ended:
        say(f"stopped after {took_s} s; nothing is left running")
    else:
        say("nothing was running")


@app.command()
def status(root: Folder = DEFAULT_ROOT, _json: JsonOption = False) -> None:
    """Show the nodes, the Ray cluster and the contributors. Status 3: nothing runs.

    \b
    aios testnet status
    aios testnet status --json
    """
    import trio

    from p2p_aios.cli.shell.console import TextConsole
    from testnet.api import overview_json, overview_tables, survey

    layout = layout_at(root)
    overview = trio.run(survey, layout)
    if current().is_json:
        emit_json(overview_json(overview))
    elif overview.is_up:
        # Through a pipe nobody sees the edge: addresses must stay whole.
        console = TextConsole(width=None if sys.stdout.isatty() else PIPE_COLUMNS)
        for table in overview_tables(overview):
            console.print(table)
        if not overview.is_ready:
            say("it is still starting: a worker takes jobs once it is `running`")
    elif overview.orphans:
        say(
            f"the supervisor in {layout.root} is gone but {overview.orphans} of its processes run; "
            "`aios testnet down` ends them, `aios testnet up` starts anew"
        )
    else:
        say(f"the testnet in {layout.root} is down; `aios testnet up` starts it")
    if not overview.is_up:
        raise typer.Exit(EXIT_DOWN)


@app.command()
def env(root: Folder = DEFAULT_ROOT, _json: JsonOption = False) -> None:
    """Print shell variables with which the other commands use this testnet.

    \b
    eval "$(aios testnet env)"
    aios node status
    """
    found = variables(layout_at(root), read_plan(layout_at(root)))
    if "AIOS_CA_FILE" in found and (named := os.environ.get("AIOS_CA_FILE")):
        found["AIOS_CA_FILE"] = named  # It may have the authority of a proxy.
    emit_either(found, *(f"export {name}={_quote(value)}" for name, value in found.items()))


def _quote(value: str) -> str:
    """For the shell. A folder whose name `say` would change is written byte by byte."""
    if escape(value) == value:
        return shlex.quote(value)
    return "$'" + "".join(f"\\x{byte:02x}" for byte in os.fsencode(value)) + "'"


@app.command()
def upgrade(
    root: Folder = DEFAULT_ROOT,
    no_wait: Annotated[
        bool, typer.Option("--no-wait", help="Only vote, and do not wait for the new rules.")
    ] = False,
    _json: JsonOption = False,
) -> None:
    """Let a running testnet of an earlier version adopt the newest rules. Its chain stays.

    Its validators vote for them. They begin one to two epochs later. Open tasks end under the rules
    with which they began.

    \b
    aios testnet up --detach && aios testnet upgrade
    """
    import trio

    from p2p_aios.cli.shell.console import TextConsole
    from testnet.api import upgrade_testnet

    with TextConsole(stderr=True).status("asking the nodes") as shown:
        upgrades = trio.run(
            partial(upgrade_testnet, layout_at(root), shown.update, waits=not no_wait)
        )
    if current().is_json:
        emit_json({"upgrades": [asdict(step) for step in upgrades]})
        return
    for step in upgrades:
        change = "added in" if step.before is None else f"from version {step.before} to"
        when = "from" if no_wait else "active since"
        say(f"{step.chapter}: {change} version {step.after}, {when} epoch {step.epoch}")
    if not upgrades:
        say("the chain already follows the newest rules")


@app.command()
def samples(_json: JsonOption = False) -> None:
    """Write the invented texts and tables of the first examples into the current folder.

    \b
    aios testnet samples
    """
    from testnet.data.samples import write_samples

    written = write_samples(Path(), lambda path: warn(f"{path} is your own file, and no sample"))
    rows = {str(path): count for path, count in written.items()}
    emit_either({"rows": rows}, *(f"{name}: {count} invented rows" for name, count in rows.items()))


app.command()(guests.invite)
app.command()(logs)
app.command()(kill)
app.command()(qa)


def _start(layout: Layout, *, is_detached: bool) -> None:
    from p2p_aios.cli.shell.console import TextConsole
    from testnet.starting import run_attached, start_detached

    is_json = current().is_json
    if not is_detached:
        console = TextConsole(stderr=is_json)
        run_attached(layout, console, emit_json if is_json else None)
        console.print("stopped; nothing is left running")
        return
    with open_phases("starting") as phases:
        start_detached(layout, partial(phases.show, share=0))
    status(layout.root)
    if not is_json:
        say(invite(read_plan(layout)))
