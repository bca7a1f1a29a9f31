"""Reads the last lines of Ray's log, to show why Ray has ended."""

import os
import re
from pathlib import Path
from typing import Final

from compute.cluster.environment import is_listening
from compute.cluster.ports import OPEN_PORTS
from p2p_aios.errors import Invalid
from p2p_aios.system.refusal import reason

LINES: Final = 3
LINE_CHARS_MAX: Final = 300
_READ_BYTES: Final = 1 << 16
_COLOUR: Final = re.compile(r"\x1b\[[0-9;]*m")
_EMPTY: Final = re.compile(r"[\W_]*")
_VERSIONS: Final = r"started with:\s+Ray: ([\w.+]+)\s+Python: ([\w.+]+)\s"
_MISMATCH: Final = re.compile(rf"Version mismatch: The cluster was {_VERSIONS}.*{_VERSIONS}")
"""From `ray._private.utils.check_version_info`."""
_HEAD_LOST: Final = re.compile(r"Failed to connect to GCS|GCS returned an authentication error")
_MARKED_DEAD: Final = re.compile(r"marked as dead|GCS consider this node to be dead")
_AGENT_LOST: Final = "one Ray agent failed"
_ENDED: Final = re.compile(r"^(\w+) has ended$|(\w+) \[exit code=", re.MULTILINE)
"""From `parent_watch`, or from `ray start`."""


def size_of(log: Path) -> int:
    """Size of the log in bytes. 0 if there is no log yet."""
    return log.stat().st_size if log.exists() else 0


def read_since(log: Path, since: int) -> str:
    """The end of what was written after byte `since`, or why it cannot be read."""
    try:
        with log.open("rb") as file:
            end = file.seek(0, os.SEEK_END)
            file.seek(max(since if since <= end else 0, end - _READ_BYTES))
            return _COLOUR.sub("", file.read().decode(errors="replace"))
    except OSError as error:
        return reason(error)


def last_words(log: Path, since: int) -> str:
    """The last lines with text that were written after byte `since`."""
    lines = [line.strip()[:LINE_CHARS_MAX] for line in read_since(log, since).splitlines()]
    told = [line for line in lines if not _EMPTY.fullmatch(line)][-LINES:]
    return " / ".join(told) or "nothing"


def find_cause(logs: Path, output: str, head: str | None, node_ip: str) -> str:
    """Why a Ray that was up has ended, in one sentence.

    logs: Ray's folder of them. output: of `ray start`. head: host:port, or None on the head itself.
    """
    # Each further start of this machine under the same head has a numbered log.
    latest = max(logs.glob("raylet*.out"), key=_modified_s, default=logs / "raylet.out")
    words = read_since(latest, 0)
    if head is not None:
        if not is_listening(head) or _HEAD_LOST.search(words):
            return f"the head at {head} has stopped, or the network to it has failed"
        if _MARKED_DEAD.search(words):
            return (
                f"the head at {head} cannot reach this machine at {node_ip}: open {OPEN_PORTS} "
                "for it, or name another address with --node-ip"
            )
    elif _MARKED_DEAD.search(words):
        return (
            "Ray has given up this machine, which did not answer in time: it slept or is too busy"
        )
    if _AGENT_LOST in words:
        return f"an agent of Ray has failed or was killed; its log is in {logs.resolve()}"
    ended = _ENDED.search(output)
    name = f"Ray's {ended[1] or ended[2]}" if ended else "Ray"
    return f"{name} on this machine was killed or has crashed; its log is in {logs.resolve()}"


def find_mismatch(words: str) -> Invalid | None:
    """The error, if these words of Ray say that the cluster has other versions than we have."""
    versions = _MISMATCH.search(words)
    if versions is None:
        return None
    return Invalid(
        "ray_version_differs",
        "the cluster has Ray {} on Python {}, but this machine has Ray {} on Python {}; install the"
        " same version of AIOS everywhere, with a Python that differs at most in its third"
        " number".format(*versions.groups()),
    )


def _modified_s(log: Path) -> float:
    try:
        return log.stat().st_mtime
    except OSError:
        return 0.0
