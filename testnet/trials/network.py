"""What the networks of all trials share. Nobody is far away, so their blocks come fast."""

import shlex
import sys
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.params import PRESETS, Params
from p2p_aios.progress import ProgressEvent
from p2p_aios.system.terminal import join_lines
from p2p_aios.units import Millis
from testnet.ensemble.logs import tail
from testnet.ensemble.readiness import LOG_LINES
from testnet.ensemble.state import is_supervised, read_state
from testnet.folder.layout import Layout, invite, read_plan

BLOCK_MS: Final = 100
"""For each validator, up to the usual half second: an empty block costs each about 10 ms."""
EPOCH_BLOCKS: Final = 6000
"""Standing work, rewards and a proof of the committee come once in an epoch. Most trainings end
before the first."""
RESTARTS_MAX: Final = 2
WATCH_S: Final = 1.0


def note(text: str) -> ProgressEvent:
    return ProgressEvent("note", text)


def quick_params(validators: int) -> Params:
    preset = PRESETS["fast"]
    interval_ms = min(preset.block_interval_ms, BLOCK_MS * validators)
    return replace(preset, block_interval_ms=Millis(interval_ms), epoch_blocks=EPOCH_BLOCKS)


def check_kept_folder(keep: Path | None, out: Path | None) -> None:
    """Raises Invalid(`testnet_folder_foreign`)."""
    if keep is None:
        return
    is_in_result = out is not None and keep.resolve().is_relative_to(out.resolve())
    if is_in_result or (keep.exists() and (not keep.is_dir() or any(keep.iterdir()))):
        raise Invalid(
            "testnet_folder_foreign", f"--keep needs a new or empty folder of its own, not {keep}"
        )


async def watch_processes(layout: Layout) -> None:
    """Until cancelled. Without it, a round would wait a day for a contributor that is gone.

    Raises Unavailable(`testnet_failed`).
    """
    while is_supervised(layout):
        state = read_state(layout)
        for service in state.services if state else ():
            if service.restarts > RESTARTS_MAX:
                raise Unavailable(
                    "testnet_failed",
                    join_lines(
                        f"{service.name} has ended {service.restarts} times, perhaps for lack of "
                        f"memory (status {service.exit_status}); its last lines:",
                        *tail(layout.log(service.name), LOG_LINES),
                    ),
                )
        await trio.sleep(WATCH_S)
    raise Unavailable("testnet_failed", "the network was stopped during its work")


def search_path() -> tuple[str, ...]:
    """Where this process finds modules. The installation comes first, so nothing can hide it."""
    folders = [Path(entry).absolute() for entry in sys.path]
    homes = (sys.prefix, sys.base_prefix)
    folders.sort(key=lambda folder: not any(map(folder.is_relative_to, homes)))
    return tuple(dict.fromkeys(map(str, folders)))


def describe_kept(layout: Layout) -> ProgressEvent:
    if not is_supervised(layout):
        return note(f"the network has stopped; {layout.root} has copies of your rows")
    plan, where = read_plan(layout), f"--dir {shlex.quote(str(layout.root))}"
    text = join_lines(
        f"the network keeps running; {invite(plan)}",
        f'eval "$(aios testnet env {where})" lets the other commands use it',
        f"`aios testnet down {where}` stops it; its folder has copies of your rows",
    )
    return ProgressEvent("kept", text, {"folder": str(layout.root), "rpc": plan.nodes[0].url})
