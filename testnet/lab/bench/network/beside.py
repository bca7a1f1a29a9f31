"""Runs a benchmark of another version of AIOS from its source, with the installed libraries."""

import json
from pathlib import Path

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.terminal import join_lines


async def measure_other(source: Path, name: str, seconds: float) -> dict[str, float]:
    """Its figures, as those of the peer `other`. Raises Unavailable(`testnet_failed`)."""
    ended = await trio.run_process(
        python_command("p2p_aios.cli.main", "bench", name, "--seconds", seconds, "--json"),
        capture_stdout=True,
        capture_stderr=True,
        check=False,
        env=child_environment() | {"PYTHONPATH": str(source.absolute())},
    )
    if ended.returncode != 0:
        said = (ended.stderr + ended.stdout).decode(errors="replace").splitlines()
        raise Unavailable("testnet_failed", join_lines(f"{name} failed in {source}:", *said[-5:]))
    return {f"other_{key}": value for key, value in json.loads(ended.stdout)["figures"].items()}
