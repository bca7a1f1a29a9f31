"""The checks of `aios doctor` whether a validator can judge learning rounds."""

import re
from collections.abc import Iterator
from contextlib import aclosing, suppress
from typing import Final

import trio

from p2p_aios.errors import AiosError
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.diagnosis.abilities import RAY_DOWN, UNSCORED, check_packages
from p2p_aios.node.doctor.machine import Finding
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.transport import Transport
from p2p_aios.types.views import GatewayState, NodeStatus

JOINING_MS_MAX: Final = 60_000
"""A gateway that needs longer to join its cluster probably never will."""
METRICS_BYTES_MAX: Final = 1 << 20
METRICS_S_MAX: Final = 5.0
_READ_LOG: Final = "read gateway.log in its data folder"


def judge_work(status: NodeStatus, metrics: str = "") -> Iterator[Finding]:
    """What keeps a node from its work, by its status and its metrics."""
    if status.gateway is GatewayState.DOWN:
        yield Finding("node", "fault", "the node's compute gateway is down", RAY_DOWN.remedy)
    elif status.gateway is GatewayState.STARTING and status.uptime_ms > JOINING_MS_MAX:
        detail = "the node has not joined its Ray cluster: its contributors get no work"
        yield Finding("node", "fault", detail, RAY_DOWN.remedy)
    if status.validator is None or not status.work:
        return
    if problems := list(_find_problems(metrics)):
        yield from problems
    else:
        place = "on Ray" if status.gateway is GatewayState.READY else "in a child process"
        yield Finding("judging", "ok", f"the validator judges learning rounds {place}")


def _find_problems(metrics: str) -> Iterator[Finding]:
    if ends := _count(metrics, "aios_local_gateway_restarts_total"):
        detail = f"the child process that judges has ended {ends} times"
        yield Finding("judging", "warning", detail, _READ_LOG)
    for code, remedy in UNSCORED.items():
        if rounds := _count(metrics, f'aios_unscored_rounds_total{{code="{code}"}}'):
            detail = f"the validator could not score a round {rounds} times: {code}"
            yield Finding("judging", "warning", detail, remedy)


def _count(metrics: str, sample: str) -> int:
    line = re.search(rf"^{re.escape(sample)} ([0-9]{{1,9}})", metrics, re.MULTILINE)
    return int(line[1]) if line else 0


def check_modules(config: NodeConfig) -> Iterator[Finding]:
    """Check that the PyTorch modules which a node allows are installed."""
    for problem in check_packages(config):
        yield Finding("judging", "fault", problem.message, problem.remedy)


async def read_metrics(url: str, token: str | None, access: ClientAccess) -> str:
    """The metrics of a node. Empty if it does not tell them."""
    async with aclosing(Transport(url, token, access)) as node:
        with trio.move_on_after(METRICS_S_MAX), suppress(AiosError):
            return (await node.get_metrics(METRICS_BYTES_MAX)).decode(errors="replace")
    return ""
