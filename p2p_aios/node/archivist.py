"""Finds the models and rounds on the chain that the blob store must keep, and says until when.

It reads only the finalized state. So it also finds what was settled while the node was stopped, or
while an earlier release ran.
"""

import math
import threading
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields, is_dataclass
from typing import Any, Final

from p2p_aios.codec.cid import is_cid
from p2p_aios.ledger.agents.records import AGENTS
from p2p_aios.ledger.fairness.records import STANDARDS
from p2p_aios.ledger.governance.records import CHANNELS, channel_key, channel_names
from p2p_aios.ledger.learning.models import MODELS
from p2p_aios.ledger.learning.records import TASK_INDEX, TASKS, LearningTask, RoundPhase, TaskStatus
from p2p_aios.ledger.lookup import read_round, read_task
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.table import Record, Table, number_key
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.config import StoreSection
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.retention import DAY_MS, ArchivedTask, RetentionPeriods
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.learning import TaskId
from p2p_aios.types.retention import BlobRole, Retention
from p2p_aios.units import Cid, Height, Millis

MODELS_DAYS: Final = 365
"""A model is what its submitter has paid for, and a task leaves only two: the best and the last."""
ROUNDS_DAYS: Final = 30
"""Time to check a task. Its rounds are hundreds of times larger than its model: each has an update
from every contributor."""
TESTNET_PREFIX: Final = "testnet-"
"""`aios testnet up` begins the name of its network with this, in all releases."""
RENEWALS: Final = 16
"""So often in its period, the time of a promoted model begins anew."""
FINISHED_MAX: Final = 256
"""Largest number of models that wait to be fetched."""


def retention_periods(section: StoreSection, genesis: Genesis) -> RetentionPeriods:
    """The configured periods, or the defaults. None is shorter than the challenge window."""
    is_testnet = genesis.network.startswith(TESTNET_PREFIX)
    window_ms = genesis.params.challenge_blocks * genesis.params.block_interval_ms

    def period(days: float | None, default: int) -> Millis | None:
        if days is None:
            days = math.inf if is_testnet else default
        return None if days == math.inf else Millis(max(window_ms, round(days * DAY_MS)))

    return RetentionPeriods(
        period(section.keep_models_days, MODELS_DAYS), period(section.keep_rounds_days, ROUNDS_DAYS)
    )


class Archivist:
    """The methods block, and are thread-safe. They raise Unavailable(`storage_failed`)."""

    def __init__(self, chain: Chain, store: BlobStore) -> None:
        self._chain = chain
        self._store = store
        self._lock = threading.Lock()
        self._recorded = {task.id: task for task in store.archived_tasks()}
        self._looked: Height | None = None
        self._models_seen = self._standards_seen = self._agents_seen = 0
        self._bonded: set[int] = set()
        """The agents that had a bond when they were last read."""
        self.missing_models: deque[Cid] = deque(maxlen=FINISHED_MAX)
        """Models of finished tasks that the store lacked. The quorum was faster than this node."""

    def collect(self, height: Height) -> None:
        """Delete the blobs whose time is over."""
        with self._chain.snapshot() as snapshot:
            ids = [key[len(TASKS.prefix) :] for key, _ in snapshot.state_items(TASKS.prefix)]
        with self._lock:
            self._record(ids)
            self._record_imports()
            self._record_promoted()
        self._store.collect(height, self._chain.tip.timestamp_ms)

    def retention(self, cids: Sequence[Cid]) -> Retention:
        """Until when these blobs are kept."""
        tip, store = self._chain.tip, self._store
        with self._lock:
            if cids and self._looked != tip.height:
                self._record(self._latest_tasks())
                self._record_imports()
                self._record_promoted()
                self._looked = tip.height

        def time_of(height: Height) -> Millis:
            blocks = max(0, height - tip.height)
            return Millis(tip.timestamp_ms + blocks * self._chain.params.block_interval_ms)

        return Retention(
            models_ms=store.periods.models_ms,
            rounds_ms=store.periods.rounds_ms,
            quota_bytes=store.quota_bytes,
            held_bytes=store.bytes_held,
            archived_bytes=max(0, store.bytes_held - store.bytes_needed),
            blobs=tuple(store.retention(cid, time_of) for cid in cids),
        )

    def _latest_tasks(self) -> list[bytes]:
        with self._chain.state() as state:
            index = State(state).require(TASK_INDEX)
        return [*(due.id for due in index.open), *index.recent]

    def _record(self, ids: Iterable[bytes]) -> None:
        for id in ids:
            known = self._recorded.get(id)
            if known is None or not known.is_finished:
                with self._chain.state() as state:
                    if (task := read_task(state, TaskId(id))) is not None:
                        self._record_task(state, task, 0 if known is None else known.rounds)

    def _record_imports(self) -> None:
        """An imported model, or a standard, counts as a task that ends at once. Its blobs are not
        fetched: its fee does not pay for the space of every node."""
        while record := self._read(MODELS, key := number_key(self._models_seen + 1)):
            if record.task is None:
                self._record_once(key, record)
            self._models_seen += 1
        while standard := self._read(STANDARDS, key := number_key(self._standards_seen + 1)):
            self._record_once(STANDARDS.prefix + key, standard)
            self._standards_seen += 1

    def _record_promoted(self) -> None:
        """The time of the models and the standard of a channel does not run while it has them.
        Nor does that of the model of an agent with a bond: validators may have to repeat it."""
        with self._chain.state() as reader:
            state = State(reader)
            channels = [state.require(CHANNELS, channel_key(name)) for name in channel_names(state)]
        used: list[tuple[Table[Any], int]] = [(STANDARDS, c.gate.standard) for c in channels]
        used += ((MODELS, number) for channel in channels for number in channel.promoted)
        used += ((MODELS, number) for number in self._bonded_models())
        now_ms, period_ms = self._chain.tip.timestamp_ms, self._store.periods.models_ms
        for table, number in used:
            id = CHANNELS.prefix + table.prefix + number_key(number)
            known = self._recorded.get(id)
            if known is None or (period_ms and now_ms - known.since_ms > period_ms // RENEWALS):
                self._recorded.pop(id, None)
                self._record_once(id, self._read(table, number_key(number)))

    def _bonded_models(self) -> set[int]:
        """Those of new agents are fetched if they are missing."""
        while agent := self._read(AGENTS, number_key(self._agents_seen + 1)):
            self._agents_seen += 1
            if agent.bond and agent.spec.model is not None:
                self._bonded.add(agent.number)
                record = self._read(MODELS, number_key(agent.spec.model))
                self.missing_models += (cid for cid in cids_in(record) if not self._store.has(cid))
        agents = (self._read(AGENTS, number_key(number)) for number in self._bonded)
        models = {agent.number: agent.spec.model for agent in agents if agent and agent.bond}
        self._bonded = set(models)
        return set(filter(None, models.values()))

    def _read(self, table: Table[Record], key: bytes) -> Record | None:
        with self._chain.state() as state:
            return State(state).get(table, key)

    def _record_once(self, id: bytes, record: object) -> None:
        if id not in self._recorded:
            progress = ArchivedTask(id, 0, True, self._chain.tip.timestamp_ms)
            self._store.archive(progress, {BlobRole.MODEL: set(cids_in(record))})
            self._recorded[id] = progress

    def _record_task(self, state: StateReader, task: LearningTask, first: int) -> None:
        """first: number of the first round that is not recorded yet."""
        rounds = 0 if task.settled is None else task.settled + 1
        is_finished = task.status is TaskStatus.FINISHED
        if rounds == first and not is_finished:
            return
        blobs: dict[BlobRole, set[Cid]] = {BlobRole.ROUND: set(), BlobRole.MODEL: set()}
        for number in range(first, rounds):
            round_ = read_round(state, task.id, number)
            if round_ is not None and round_.phase is RoundPhase.SETTLED:
                blobs[BlobRole.ROUND].update(cids_in(round_), cids_in(task.spec))
        if is_finished and rounds:
            documents = set(cids_in(task)) - {task.spec.base, task.spec.test_shard}
            blobs[BlobRole.MODEL] = documents | {task.model, task.best}
        progress = ArchivedTask(task.id, rounds, is_finished, self._chain.tip.timestamp_ms)
        self._store.archive(progress, blobs)
        self._recorded[task.id] = progress
        self.missing_models += (cid for cid in blobs[BlobRole.MODEL] if not self._store.has(cid))


def cids_in(value: object) -> Iterator[Cid]:
    """All CIDs in a record. So a field that a later version of the record adds is not forgotten."""
    if isinstance(value, bytes):
        if is_cid(value):
            yield Cid(value)
    elif isinstance(value, tuple):
        for member in value:
            yield from cids_in(member)
    elif is_dataclass(value):
        for field in fields(value):
            yield from cids_in(getattr(value, field.name))
