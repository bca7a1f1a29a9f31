"""The problems of a node. Each is logged when it begins, now and then, and when it ends."""

import logging
import time
from collections.abc import Callable, Sequence
from typing import Final

from p2p_aios.types.views import PROBLEM_BYTES_MAX, PROBLEMS_MAX, NodeProblem

REPEAT_FATAL_S: Final = 60.0
REPEAT_S: Final = 3600.0
NAMED_MAX: Final = 4
"""Peers or members that one message names."""

log = logging.getLogger(__name__)


class Problems:
    """Any part of a node can report here. Problems with the same code count as one."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._by_source: dict[str, tuple[NodeProblem, ...]] = {}
        self._logged_s: dict[str, float] = {}

    def report(self, source: str, *problems: NodeProblem) -> None:
        """Replace what `source` has reported before. Without problems, this clears them."""
        self._by_source[source] = problems
        now_s, lasting = self._clock(), self._by_code()
        for code in sorted(self._logged_s.keys() - lasting.keys()):
            del self._logged_s[code]
            log.info("problem=%s has ended", code)
        for code, problem in lasting.items():
            pause_s = REPEAT_FATAL_S if problem.is_fatal else REPEAT_S
            if code not in self._logged_s or now_s >= self._logged_s[code] + pause_s:
                self._logged_s[code] = now_s
                log.warning("problem=%s %s; %s", code, problem.message, problem.remedy)

    def current(self) -> tuple[NodeProblem, ...]:
        """The fatal ones first, and within the limits of a status."""
        ordered = sorted(self._by_code().values(), key=lambda problem: not problem.is_fatal)
        return tuple(
            NodeProblem(each.code, _fit(each.message), each.is_fatal, _fit(each.remedy))
            for each in ordered[:PROBLEMS_MAX]
        )

    def _by_code(self) -> dict[str, NodeProblem]:
        return {each.code: each for found in self._by_source.values() for each in found}


def name_some(texts: Sequence[str], separator: str = "; ") -> str:
    """The first of a list that may be long."""
    more = f" and {len(texts) - NAMED_MAX} more" if len(texts) > NAMED_MAX else ""
    return separator.join(texts[:NAMED_MAX]) + more


def _fit(text: str) -> str:
    return text.encode(errors="replace")[:PROBLEM_BYTES_MAX].decode(errors="ignore")
