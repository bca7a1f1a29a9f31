"""Where the Ray cluster of a running worker is now, and whether it works.

Whoever runs or watches Ray writes this state. The worker's drivers follow it, `aios worker status`
reads it from the folder, and `compute.contributor.outages` tells the chain.
"""

import logging
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from compute.contributor.enrolment import name_cluster
from p2p_aios.errors import Unavailable

PROBATION_S: Final = 5.0
PROBATION_S_MAX: Final = 600.0
"""A Ray that fails again within this time must then run for a while before it gets work, twice as
long each time. Otherwise it would spoil parts, and pay for two reports, without end."""


@dataclass(frozen=True, slots=True)
class OwnCluster:
    """A Ray cluster to which this machine belongs."""

    address: str
    """host:port of its head."""
    token_file: Path | None = None
    """None: the token that Ray itself would take, if the cluster needs one."""


ClusterFollower = Callable[[OwnCluster, Unavailable | None], None]
"""Gets the cluster, and why it is down."""

log = logging.getLogger(__name__)


class ClusterState:
    """Only for the Trio thread of the worker that holds `folder`."""

    def __init__(self, folder: Path, cluster: OwnCluster) -> None:
        self.cluster = cluster
        self.outage: Unavailable | None = None
        """Why Ray is down. None while it runs, and during its first start."""
        self._folder = folder
        self._followers: list[ClusterFollower] = []
        self._scopes: set[trio.CancelScope] = set()
        self._working_s = -math.inf
        """From when on Ray gets work, after its last outage."""
        self._probation_s = 0.0

    @property
    def takes_work(self) -> bool:
        return self.outage is None and trio.current_time() >= self._working_s

    def add_follower(self, follower: ClusterFollower) -> None:
        """Call it now, and after each change."""
        self._followers.append(follower)
        follower(self.cluster, self.outage)

    def note_down(self, outage: Unavailable) -> None:
        if self.outage is None:
            is_again = trio.current_time() < self._working_s + PROBATION_S_MAX
            longer_s = min(max(2 * self._probation_s, PROBATION_S), PROBATION_S_MAX)
            self._probation_s = longer_s if is_again else 0.0
        self._change(self.cluster, outage)

    def note_up(self, cluster: OwnCluster) -> None:
        if self.outage is None and cluster == self.cluster:
            return
        if self.outage is not None:
            self._working_s = trio.current_time() + self._probation_s
            if self._probation_s:
                log.warning("Ray fails repeatedly, so it gets work in %.0f s", self._probation_s)
        self._change(cluster, None)

    @contextmanager
    def until_change(self) -> Iterator[None]:
        """Cancel the block when Ray goes down, comes back or moves."""
        with trio.CancelScope() as scope:
            self._scopes.add(scope)
            try:
                yield
            finally:
                self._scopes.remove(scope)

    def _change(self, cluster: OwnCluster, outage: Unavailable | None) -> None:
        self.cluster, self.outage = cluster, outage
        for follower in self._followers:
            follower(cluster, outage)
        for scope in self._scopes:
            scope.cancel()
        with suppress(OSError):  # A full disk must not end the worker.
            name_cluster(self._folder, cluster.address, cluster.token_file, outage)
