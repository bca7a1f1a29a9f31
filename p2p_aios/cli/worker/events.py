"""What a running worker or head tells its user: text, or one line of JSON for each event."""

import shlex
from typing import TYPE_CHECKING, Any

from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.session import current
from p2p_aios.system.terminal import join_lines, say

if TYPE_CHECKING:
    from compute.cluster.head import HeadConfig


def say_event(text: str, **fields: Any) -> None:
    if current().is_json:
        emit_json(fields)
    else:
        say(text)


def tell_head(head: "HeadConfig", seconds: float, *, event: str, host_option: str) -> None:
    """Say that a head is up, and how to use it. host_option: the one that sets its address."""
    address, token = head.address, head.token_file.absolute()
    dashboard = f"http://127.0.0.1:{head.dashboard_port}" if head.dashboard_port else None
    lines = [
        f"Ray head is up at {address} after {seconds:.1f} s, with {cores_text(head.cpus)}",
        f"to add a machine, copy {token} to it, and run there:",
        f"  aios worker attach {address} --token-file {shlex.quote(token.name)}",
    ]
    if address.startswith("127."):
        lines += [f"  (only this host reaches that address; {host_option} sets another)"]
    lines += [
        "for `ray status`, and ray.init() in your own programs:",
        f"  export RAY_ADDRESS={address} RAY_AUTH_MODE=token "
        f"RAY_AUTH_TOKEN_PATH={shlex.quote(str(token))}",
    ]
    if dashboard:
        lines += [f"dashboard {dashboard} (it asks for the token in that file)"]
    say_event(
        join_lines(*lines),
        event=event,
        address=address,
        seconds=round(seconds, 3),
        cpus=head.cpus,
        token_file=str(token),
        dashboard=dashboard,
    )


def cores_text(count: int) -> str:
    return "1 core" if count == 1 else f"{count} cores"
