"""Starts the testnet of a folder for `aios testnet up`. It runs until its user stops it."""

from collections.abc import Callable
from typing import Any

import trio
from rich.console import Console

from testnet.ensemble.control import start_supervisor, take_down, wait_ready
from testnet.ensemble.readiness import until_ready
from testnet.ensemble.roster import stages_of
from testnet.ensemble.state import is_supervised, running_refusal
from testnet.ensemble.supervise import supervise
from testnet.folder.creation import Asked, prepare
from testnet.folder.layout import Layout
from testnet.folder.opening import ReachableRpc, check_host, find_open_rpc, set_host
from testnet.health.screen import choose_watch, describe


def check_start(layout: Layout, host: str | None) -> None:
    """Refuse before any model is fetched. Raises as `running_refusal` and `check_host`."""
    if is_supervised(layout):
        raise running_refusal(layout)
    if host is not None:
        check_host(host)


def prepare_start(
    layout: Layout, host: str | None, *, is_fresh: bool, **asked: Any
) -> ReachableRpc | None:
    """Create the testnet if needed. Returns what other machines can reach of it.

    asked: the fields of `Asked`. Raises as `prepare`, `set_host` and `check_host`.
    """
    if is_fresh and layout.plan_file.exists():
        trio.run(take_down, layout)
    plan = prepare(layout, Asked(**asked), is_fresh=is_fresh)
    if host is not None:
        set_host(layout, plan, host)
    if opened := find_open_rpc(layout, plan):
        check_host(opened.host)  # The machine may have another address by now.
    return opened


def run_attached(layout: Layout, console: Console, emit: Callable[[Any], None] | None) -> None:
    """Be the supervisor until a signal comes. Shows what `choose_watch` chooses."""
    trio.run(supervise, layout, stages_of, until_ready, choose_watch(console, emit))


def start_detached(layout: Layout, tell: Callable[[str], None]) -> None:
    """Return when it works. It also goes on if this wait fails. Raises as `wait_ready`."""
    trio.run(wait_ready, layout, start_supervisor(layout), lambda state: tell(describe(state)))
