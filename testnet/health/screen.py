"""What `aios testnet up` shows while it runs: a live table, lines of text, or one JSON line."""

import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

import trio
from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.text import Text

from testnet.ensemble.ensemble import Ensemble
from testnet.ensemble.service import ServicePhase
from testnet.ensemble.state import WARM_UP_OF, EnsembleState
from testnet.folder.layout import invite
from testnet.health.status import Clients, open_clients, overview_json, overview_tables, survey_of

VIEW_S: Final = 1.0
POLL_S: Final = 0.25
COMPILING: Final = "the first start compiles kernels, which takes minutes"

EnsembleView = Callable[[Ensemble], Awaitable[None]]


def choose_watch(console: Console, emit: Callable[[Any], None] | None) -> EnsembleView:
    """On a terminal a live table; otherwise lines. `emit` gets one object in their place."""
    if emit is not None:
        return lambda ensemble: _emit_when_ready(emit, ensemble)
    if console.is_terminal:
        return lambda ensemble: _show_live(console, ensemble)
    return lambda ensemble: _print_changes(console, ensemble)


def describe(state: EnsembleState) -> str:
    """One line that summarizes the state."""
    if state.ready:
        return "running"
    warming = [name for name in state.waiting_for if name.startswith(WARM_UP_OF)]
    awaited = [name for name in state.waiting_for if name not in warming]
    if not warming:
        return f"starting; waiting for {', '.join(awaited) or 'processes'}"
    workers = ", ".join(name.removeprefix(WARM_UP_OF) for name in warming)
    return f"starting; waiting for {', '.join([*awaited, WARM_UP_OF + workers])} ({COMPILING})"


async def _show_live(console: Console, ensemble: Ensemble) -> None:
    begun_s = time.monotonic()
    async with open_clients(ensemble.plan) as clients:
        with Live(console=console, auto_refresh=False) as live:
            while True:
                up_s = time.monotonic() - begun_s
                live.update(await _render(ensemble, clients, up_s), refresh=True)
                await trio.sleep(VIEW_S)


async def _render(ensemble: Ensemble, clients: Clients, up_s: float) -> RenderableType:
    state = ensemble.state()
    overview = await survey_of(ensemble.plan, state, clients)
    title = Text.assemble(
        ("AIOS testnet", "bold"),
        f" in {ensemble.layout.root}, {up_s:.0f} s: ",
        (describe(state), "green" if state.ready else "yellow"),
        ("   Ctrl-C stops it", "dim"),
    )
    return Group(title, Text(invite(ensemble.plan)), Text(), *overview_tables(overview))


async def _print_changes(console: Console, ensemble: Ensemble) -> None:
    """Print a line when a process starts or ends, and when everything is ready."""
    told: dict[str, tuple[ServicePhase, int]] = {}
    was = ""
    while True:
        state = ensemble.state()
        for service in state.services:
            now = (service.phase, service.restarts)
            if told.get(service.name) != now and service.phase is not ServicePhase.STARTING:
                told[service.name] = now
                _line(console, f"{service.name}: {service.phase} (restarts: {service.restarts})")
        if (line := describe(state)) != was:
            _line(console, line)
            was = line
            if state.ready:
                _line(console, invite(ensemble.plan))
        await trio.sleep(POLL_S)


async def _emit_when_ready(emit: Callable[[Any], None], ensemble: Ensemble) -> None:
    await ensemble.ready.wait()
    async with open_clients(ensemble.plan) as clients:
        overview = await survey_of(ensemble.plan, ensemble.state(), clients)
    emit(overview_json(overview))


def _line(console: Console, text: str) -> None:
    console.print(text, highlight=False, markup=False, soft_wrap=True)
