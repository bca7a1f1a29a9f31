"""Plays one of the demonstrations. Each is imported on demand, since they need other libraries."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

import trio
from rich.console import Console

from testnet.demo.stage import DemoOptions


def play_demo(
    story: str, options: DemoOptions, console: Console
) -> tuple[dict[str, Any], Sequence[str]]:
    """Play `full`, `govern`, `data` or `digits`. Returns its figures as JSON, and its problems."""
    if story == "full":
        from testnet.demo.full_story import run_full_demo

        figures = asdict(trio.run(run_full_demo, options, console))
    elif story == "govern":
        from testnet.govern.story import run_govern_demo

        figures = asdict(trio.run(run_govern_demo, options, console))
    elif story == "data":
        from testnet.demo.data_story import run_data_demo

        figures = asdict(trio.run(run_data_demo, options, console))
    else:
        from testnet.demo.story import run_demo

        return trio.run(run_demo, options, console)
    return figures, figures["problems"]
