"""What a job is doing, and when that will end. It changes often, so it is not stored."""

import math
import time
from dataclasses import replace

from p2p_aios.types.node_jobs import JobProgress


class JobPhase:
    """Any thread may tell it."""

    def __init__(self) -> None:
        self._begun = time.monotonic(), 0.0
        """The time and the share at which the phase was first seen."""
        self._latest: tuple[str, float | None, int | None] = "waiting for its turn", None, None

    def tell(self, name: str, share: float | None = None) -> None:
        """Note the phase, and how much of it is done."""
        now_s, (last_name, last_share, _) = time.monotonic(), self._latest
        if (name, share) == (last_name, last_share):
            return
        left_s = None
        if name != last_name or share is None or last_share is None or share < last_share:
            self._begun = now_s, share or 0.0
        elif (gained := share - self._begun[1]) > 0:
            left_s = math.ceil((now_s - self._begun[0]) * max(0, 1 - share) / gained)
        self._latest = name, share, left_s

    def show(self, progress: JobProgress) -> JobProgress:
        """Add it to the stored progress of its job."""
        name, share, left_s = self._latest
        percent = None if share is None else int(100 * share)
        return replace(progress, phase=name, percent=percent, left_s=left_s)
