"""`aios testnet logs` and `aios testnet kill`: the processes of a testnet, one by one."""

import signal
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_either, emit_json
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say
from testnet.folder.layout import DEFAULT_ROOT, layout_at

LOG_LINES: Final = 40
FAULT_SIGNALS: Final = {
    "KILL": signal.SIGKILL,
    "TERM": signal.SIGTERM,
    "STOP": signal.SIGSTOP,
    "CONT": signal.SIGCONT,
}

Folder = Annotated[Path, typer.Option("--dir", help="Folder of the testnet.")]


def logs(
    name: Annotated[str, typer.Argument(help="node-0, ray-head, worker-0, supervisor, …")],
    root: Folder = DEFAULT_ROOT,
    lines: Annotated[
        int, typer.Option("--lines", "-n", min=0, help="Number of lines.")
    ] = LOG_LINES,
    is_followed: Annotated[
        bool, typer.Option("--follow", "-f", help="Continue until you press Ctrl-C.")
    ] = False,
    _json: JsonOption = False,
) -> None:
    """Show the end of the log of a process.

    \b
    aios testnet logs node-0 -f
    """
    import trio

    from testnet.ensemble.api import find_log, follow_lines, size_of, tail

    log = find_log(layout_at(root), name)
    end, found = size_of(log), list(tail(log, lines))
    if current().is_json:
        emit_json({"name": name, "file": str(log), "lines": found})
        return
    for line in found:
        say(line)
    if is_followed:
        try:
            with ends_with_reader():
                trio.run(follow_lines, log, end, say)
        except KeyboardInterrupt:
            say()


def kill(
    name: Annotated[str, typer.Argument(help="node-0, gateway-0, ray-head, worker-0, …")],
    signal_name: Annotated[
        str, typer.Option("--signal", help="KILL, TERM, STOP or CONT.")
    ] = "KILL",
    root: Folder = DEFAULT_ROOT,
    _json: JsonOption = False,
) -> None:
    """Send a signal to one process, to see that the network continues. It is started again.

    \b
    aios testnet kill node-2
    aios testnet kill worker-0 --signal STOP
    """
    from testnet import faults

    if signal_name not in FAULT_SIGNALS:
        raise Invalid("unknown_signal", f"{signal_name!r} is none of {', '.join(FAULT_SIGNALS)}")
    process = faults.send_signal(layout_at(root), name, FAULT_SIGNALS[signal_name])
    emit_either(
        {"name": name, "signal": signal_name, "pid": process.pid},
        f"{signal_name} sent to {name} (pid {process.pid})",
    )
