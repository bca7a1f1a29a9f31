"""Starts Python child processes that import only installed modules.

`python -m NAME` first looks for every module in the working folder. It would run a `queue.py` that
is there by chance. The option `-P` excludes this folder. The environment of the child does the same
for the processes that the child starts. It also contains no relative search paths.

    command = python_command("compute.cluster.gateway", address)
    subprocess.Popen(command, env=child_environment(), ...)

`tests/system/test_children.py` checks that every process is started in this way.
"""

import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from p2p_aios.system.clashes import find_clash
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.refusal import read_refusal

SEARCH_LISTS: Final = ("PATH", "PYTHONPATH", "LD_LIBRARY_PATH")
"""Variables with lists of folders. Empty and relative entries mean the working folder."""
FORGOTTEN: Final = ("PYTHONSTARTUP", "PYTHONINSPECT", "PYTHONSAFEPATH")
"""Variables that a child does not get: for interactive use, or set by us."""
SECRET_VARIABLES: Final = ("AIOS_PASSPHRASE", "AIOS_TOKEN")
"""Variables that a process must not get if it handles the data of strangers, or has connections to
them. They open the operator's keys and node."""
NEEDED: Final = ("PYTHONHOME", "PYTHONPATH", "LD_LIBRARY_PATH")
"""Without them, some installations cannot start Python."""

SOURCE: Final = Path(__file__).parents[2]
"""The folder with the packages of AIOS."""
PYTHON: Final = (sys.executable, "-P")
"""This interpreter, without imports from the working folder."""


def python_command(module: str, *arguments: object) -> tuple[str, ...]:
    """Command line that runs an installed module with this Python."""
    return (*PYTHON, "-m", module, *map(str, arguments))


def child_environment(base: Mapping[str, str] | None = None) -> dict[str, str]:
    """`base`, by default our environment, without references to the working folder."""
    given = os.environ if base is None else base
    kept = {name: value for name, value in given.items() if name not in FORGOTTEN}
    for name in SEARCH_LISTS:
        if name in kept:
            folders = kept.pop(name).split(os.pathsep)
            if absolute := [folder for folder in folders if os.path.isabs(folder)]:
                kept[name] = os.pathsep.join(absolute)
    if "PYTHONPATH" in kept and find_clash(kept["PYTHONPATH"].split(os.pathsep)):
        # The child may need the user's other modules, so their folder stays, after our own.
        kept["PYTHONPATH"] = f"{SOURCE}{os.pathsep}{kept['PYTHONPATH']}"
    return kept | {"PYTHONSAFEPATH": "1"}


def share_source() -> None:
    """Let all later children import AIOS from where this process has, whatever is installed."""
    folders = [folder for folder in os.environ.get("PYTHONPATH", "").split(os.pathsep) if folder]
    if folders[:1] != [str(SOURCE)] and not SOURCE.is_relative_to(sys.prefix):
        os.environ["PYTHONPATH"] = os.pathsep.join([str(SOURCE), *folders])


def public_environment() -> dict[str, str]:
    """As `child_environment`, without secrets."""
    return {
        name: value for name, value in child_environment().items() if name not in SECRET_VARIABLES
    }


def bare_environment() -> dict[str, str]:
    """Only what Python needs to start. For programs that a stranger could take over."""
    known = child_environment()
    return {name: known[name] for name in (*NEEDED, "PYTHONSAFEPATH") if name in known}


async def ask_child(
    command: tuple[str, ...], order: Any = None, *, files: tuple[int, ...] = (), **variables: str
) -> dict[str, Any] | None:
    """Run a child with one thread and without secrets. It reads `order` as JSON, and gets `files`.

    Returns the JSON object that it prints, or None if it was ended. Raises its `refusal`.
    """
    import trio  # most processes that import this module do not need it

    ended = await trio.run_process(
        command,
        stdin=b"" if order is None else json.dumps(order).encode(),
        capture_stdout=True,
        check=False,
        pass_fds=files,
        env=public_environment() | ONE_THREAD | variables,
    )
    if ended.returncode != 0:
        return None
    answer: dict[str, Any] = json.loads(ended.stdout)
    if "refusal" in answer:
        raise read_refusal(answer["refusal"])
    return answer
