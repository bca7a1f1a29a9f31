"""`aios node status` and `aios node peers`."""

from p2p_aios.cli.shell.display import emit, emit_table
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.system.terminal import say
from p2p_aios.types.views import Peers


def status() -> None:
    """Show the status of a node: its problems, chain, height, peers, compute gateway and work.

    \b
    aios node status
    aios node status --rpc http://127.0.0.1:8646 --json
    """
    found = ask(lambda client: client.status())
    if not current().is_json:
        for problem in found.problems:
            title = "PROBLEM" if problem.is_fatal else "warning"
            say(
                f"{title} {problem.code}: {problem.message}",
                colour="red" if problem.is_fatal else None,
            )
            say(f"  → {problem.remedy}", "")
    emit(found, apart=("work", "chapters", "problems"))
    if found.work and not current().is_json:
        say()
        emit_table(found.work, None, ("kind", "due", "under_way", "done", "failed"))


def peers() -> None:
    """List the nodes to which the node is connected.

    \b
    aios node peers
    """
    found = ask(lambda client: client.peers())
    columns = ("peer_id", "address", "validator", "is_inbound", "height", "round_trip_ms")
    emit_table(found, Peers, columns)
