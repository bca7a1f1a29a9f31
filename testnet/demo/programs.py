"""Runs our other programs for a demonstration, and reads what they print with `--json`."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment, python_command

PROGRAM_S_MAX: Final = 120.0


async def run_program(
    module: str,
    arguments: Sequence[str],
    given: bytes = b"",
    variables: Mapping[str, str] | None = None,
) -> list[Any]:
    """The JSON that a program of ours prints, one in each line, whatever its exit status.

    Raises Unavailable(`check_failed`).
    """
    with trio.move_on_after(PROGRAM_S_MAX):
        done = await trio.run_process(
            python_command(module, *arguments),
            capture_stdout=True,
            capture_stderr=True,
            check=False,
            stdin=given,
            env={**child_environment(), **(variables or {})},
        )
        try:
            answers = [json.loads(line) for line in done.stdout.splitlines()]
        except ValueError:
            answers = []
        if not answers:
            lines = done.stderr.decode(errors="replace").strip().splitlines()[-3:]
            raise Unavailable("check_failed", f"{module}: {' / '.join(lines)}")
        return answers
    raise Unavailable("check_failed", f"{module} took over {PROGRAM_S_MAX:.0f} s")


async def run_aios(home: Path, url: str, commands: Sequence[Sequence[object]]) -> list[Any]:
    """What these `aios` commands print with `--json`, for a user with this home folder and node.

    Raises Unavailable(`check_failed`) with the error of a command.
    """
    lines = [["--rpc", url, "--json", *map(str, words)] for words in commands]
    variables = {
        "AIOS_HOME": str(home),
        "AIOS_PROFILE": "",
        "AIOS_TOKEN": "",
        "AIOS_CHECKPOINT": "",
    }
    answers = await run_program(
        "p2p_aios.cli.testnet.batch", (), json.dumps(lines).encode(), variables
    )
    # Some commands print a list.
    if isinstance(answers[-1], dict) and (error := answers[-1].get("error")):
        raise Unavailable("check_failed", f"`aios {commands[0][0]}`: {error['message']}")
    return answers
