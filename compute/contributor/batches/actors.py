"""Shares the rows of a part among long-lived actors: one on each core of a Ray cluster.

An actor gets rows only after it has loaded the model, and has one call at a time. So a machine that
is slow, full or switched off keeps its own actors waiting, and no part.
"""

import logging
import pickle
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from compute.batch.parts import RowResult
from compute.cluster.environment import CONTRIBUTOR_LABEL
from compute.contributor.batches.activity import ActivityWriter, MachineName
from compute.contributor.batches.pieces import PartPieces, RowPiece
from compute.contributor.batches.row_actor import RowActor, RowWork, reserve_core
from compute.models.overtime import check_overtime
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.types.gateway import Failure, error_of

DEATHS_MAX: Final = 3
"""Of the actors of one core in one part. Its rows may be what ends them."""
SURVEY_S: Final = 1.0
"""Time between two looks at the machines of the cluster."""
WAIT_S: Final = 0.2
STUCK_S: Final = 600.0
"""An actor that still has the rows of an earlier part after this time is replaced."""
GIVE_WAY_EVERY_S: Final = 15.0
GIVE_WAY_S: Final = 1.5
"""Ray tries to place a waiting placement group at least once a second."""

_ACTOR: Final[Any] = ray.remote(num_cpus=0, max_concurrency=2)(RowActor)
_TASK: Final[Any] = ray.remote(num_cpus=1, max_retries=0)(reserve_core)

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _ActorCore:
    node: str
    machine: MachineName
    actor: Any = None
    work: RowWork | None = None
    """What its actor has loaded, or loads now."""
    call: Any = None
    piece: RowPiece | None = None
    """Of the call. None while it loads."""
    called_s: float = 0.0
    useful_s: float = 0.0
    """When it last gave results for which a part waited."""
    deaths: int = 0
    fault: AiosError | None = None
    """Why it gets no more of this part."""

    def ask(self, method: str, *arguments: object) -> None:
        place = NodeAffinitySchedulingStrategy(self.node, soft=False)
        if self.actor is None:
            self.actor = _ACTOR.options(scheduling_strategy=place).remote()
        self.call = _TASK.options(scheduling_strategy=place).remote(self.actor, method, arguments)
        self.called_s = time.monotonic()

    def end_call(self) -> None:
        if self.piece is not None:
            del self.piece.given_s[self.node]
        self.call = self.piece = None

    def end_actor(self) -> None:
        if self.actor is not None:
            ray.kill(self.actor)
        self.actor = self.work = None
        self.end_call()


class RowActors:
    """Follows the machines that come and go, and replaces dead actors. For a Ray driver."""

    def __init__(
        self, activity: ActivityWriter, actors_max: int | None, contributor: str | None
    ) -> None:
        """contributor: use only the machine with this label."""
        self._activity, self._actors_max, self._contributor = activity, actors_max, contributor
        self._cores: dict[tuple[int, str], _ActorCore] = {}
        self._surveys_at_s = 0.0
        self._gives_way_at_s = time.monotonic() + GIVE_WAY_EVERY_S
        self._turn = 0
        self._work: RowWork | None = None
        self._stored_work: Any = None
        self._told: dict[MachineName, str] = {}

    def share(self, work: RowWork, rows: Sequence[bytes]) -> list[RowResult]:
        """As `work(rows)`, whose error counts only if no machine succeeds.

        Also raises Unavailable(`ray_failed`), and as `check_overtime` and `survey`.
        """
        self._begin(work)
        pieces = PartPieces(rows, max(1, len(self._cores)))
        try:
            self._collect(pieces, 0)
            while not pieces.is_done:
                check_overtime()
                self._hand_out(pieces)
                self._collect(pieces, WAIT_S)
                self.survey()
        finally:
            for core in self._cores.values():
                if core.piece is not None:
                    core.actor.drop.remote(self._turn)
        return pieces.results()

    def survey(self) -> None:
        """Raises ConnectionError if this driver no longer belongs to a cluster."""
        if time.monotonic() >= self._surveys_at_s:
            offered = self._find_cores()
            for gone in self._cores.keys() - offered.keys():
                self._cores.pop(gone).end_actor()
            self._cores = offered | self._cores
            self._surveys_at_s = time.monotonic() + SURVEY_S
        machines = (core.machine for core in self._cores.values() if core.actor is not None)
        self._activity.show_actors(Counter(machines))

    def _find_cores(self) -> dict[tuple[int, str], _ActorCore]:
        cores = find_cores(self._actors_max, self._contributor)
        return {(number, id): _ActorCore(id, machine) for number, id, machine in cores}

    def _begin(self, work: RowWork) -> None:
        self._turn += 1
        self.survey()
        self._give_way()
        if work != self._work:
            self._work, self._stored_work = work, ray.put(pickle.dumps(work))
        for core in self._cores.values():
            core.deaths, core.fault = 0, None
            is_overdue = core.piece is not None and time.monotonic() > core.called_s + STUCK_S
            if is_overdue and not ray.wait([core.call], timeout=0, fetch_local=False)[0]:
                core.end_actor()

    def _give_way(self) -> None:
        """Placement groups, as of Ray Tune, do not queue with tasks. They need a pause."""
        if time.monotonic() < self._gives_way_at_s:
            return
        self._gives_way_at_s = time.monotonic() + GIVE_WAY_EVERY_S
        with suppress(ray.exceptions.RayError, RuntimeError):  # `survey` finds a lost cluster.
            groups = ray.util.placement_group_table().values()
            if any(group["state"] in ("PENDING", "RESCHEDULING") for group in groups):
                time.sleep(GIVE_WAY_S)

    def _hand_out(self, pieces: PartPieces) -> None:
        # The machine that has answered last is the most likely to be on.
        cores = sorted(self._cores.values(), key=lambda core: -core.useful_s)
        if not cores:
            raise Unavailable("ray_failed", "no machine of the Ray cluster offers a CPU")
        faults = [core.fault for core in cores if core.fault is not None]
        if len(faults) == len(cores):
            # The agent never tries again after an Invalid.
            raise next((fault for fault in faults if isinstance(fault, Unavailable)), faults[0])
        for core in cores:
            if core.call is not None or core.fault is not None:
                continue
            if core.work is not self._work:
                core.work = self._work
                core.ask("load", self._stored_work)
            elif (piece := pieces.take(core.node, time.monotonic())) is not None:
                core.piece = piece
                core.ask("answer", self._turn, piece.rows)

    def _collect(self, pieces: PartPieces, timeout_s: float) -> None:
        busy = {core.call: core for core in self._cores.values() if core.call is not None}
        if busy and ray.wait(list(busy), timeout=timeout_s)[0]:
            for call in ray.wait(list(busy), num_returns=len(busy), timeout=0)[0]:
                self._take_answer(busy[call], pieces)

    def _take_answer(self, core: _ActorCore, pieces: PartPieces) -> None:
        try:
            answer = pickle.loads(ray.get(core.call))
        except ray.exceptions.RayError as error:
            core.end_actor()
            core.deaths += 1
            if core.deaths == DEATHS_MAX:
                why = str(error).strip().rpartition("\n")[2]
                self._set_aside(core, Unavailable("ray_failed", f"the actors keep failing: {why}"))
            return
        piece, now_s = core.piece, time.monotonic()
        core.end_call()
        if piece is not None and not pieces.awaits(piece):
            return
        if isinstance(answer, Failure):
            if core.work is self._work:
                self._set_aside(core, error_of(answer))
        elif piece is not None:
            pieces.finish(piece, answer, now_s - core.called_s)
            core.useful_s = now_s
            self._activity.count_rows(core.machine, len(piece.rows))

    def _set_aside(self, core: _ActorCore, fault: AiosError) -> None:
        core.work, core.fault = None, fault
        if self._told.get(core.machine) != str(fault):
            log.warning("machine %s (%s) cannot calculate this batch: %s", *core.machine, fault)
        self._told[core.machine] = str(fault)


def find_cores(
    cores_max: int | None, contributor: str | None
) -> list[tuple[int, str, MachineName]]:
    """List the cores that a worker may use: the first of each machine, then the second, and so on.

    Each has its number, and the id and name of its machine. contributor: use only the machine with
    this label. Raises ConnectionError if this driver no longer belongs to a cluster.
    """
    try:
        nodes = {node["NodeID"]: node for node in ray.nodes() if node["Alive"]}
    except (ray.exceptions.RayError, RuntimeError):
        nodes = {}
    if ray.get_runtime_context().get_node_id() not in nodes:
        raise ConnectionError("the cluster is lost")
    cores = []
    for id, node in nodes.items():
        if contributor in (None, node["Labels"].get(CONTRIBUTOR_LABEL)):
            machine = node["NodeManagerHostname"], node["NodeManagerAddress"]
            count = int(node["Resources"].get("CPU", 0))
            cores += [(number, id, machine) for number in range(count)]
    return sorted(cores)[:cores_max]
