"""`aios doctor`: finds problems of this machine and of a node, and says how to solve them."""

import shutil
import sys
import textwrap
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.system.terminal import escape, say

if TYPE_CHECKING:
    from p2p_aios.node.doctor.examination import Finding

app = typer.Typer(add_completion=False)


@app.command()
def doctor(
    config: Annotated[
        Path | None,
        typer.Option("--config", "-c", help="Configuration file of the node to check."),
    ] = None,
) -> None:
    """Find problems, and say how to solve them.

    This command checks packages, disk space, open files, clock, compiler, sandbox, keys, left-over
    Ray processes, the head of the Ray cluster, and the node: the problems that it reports, its
    space for models, and whether it can judge rounds. If no node runs, it checks the ports that a
    node needs. With --config, it then connects to the peers, and compares their peer ids and
    chains. It returns status 1 if something does not work.

    At the end it lists what takes the disk, with sizes and bounds: your home folder of AIOS, the
    caches, the node of --config or the testnet in .testnet, and the temporary folders of Ray.

    \b
    aios doctor
    aios doctor --config mynode/node.toml
    """
    from p2p_aios.cli.doctor.space import survey_space
    from p2p_aios.node.doctor.examination import NodeReach, examine

    session = current()
    reach = NodeReach(session.rpc, session.token, session.find_signer, session.ca_file, ask)
    findings = list(examine(session.folder, session.key, config, reach))
    findings += survey_space(session.folder, config)
    if current().is_json:
        emit_json([asdict(finding) for finding in findings])
    else:
        _print(findings)
    if any(finding.state == "fault" for finding in findings):
        raise typer.Exit(1)


def _print(findings: list["Finding"]) -> None:
    width = max(len(finding.subject) for finding in findings)
    columns = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    for finding in findings:
        head = f"{finding.state:<8} {finding.subject:<{width}}  "
        _print_below(head, finding.detail, columns)
        if finding.remedy:
            _print_below(" " * len(head), f"→ {finding.remedy}", columns)


def _print_below(head: str, text: str, columns: int) -> None:
    """Print text, wrapped to the terminal. Long words such as paths stay whole."""
    inside = max(20, columns - len(head))
    lines = textwrap.wrap(escape(text), inside, break_long_words=False, break_on_hyphens=False)
    say(head + "".join(lines[:1]), *(" " * len(head) + line for line in lines[1:]))
