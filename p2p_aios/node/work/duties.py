"""What is due from this node now, read from the finalized state.

The book reads the whole state once, at the start. After that it looks only at what each final block
wrote: a record that did not change asks for the same as before. So a block costs what it touched,
however many tasks, seats and jobs are open. The book remembers nothing from events: work that was
interrupted (by a restart, a lost gateway, a dropped transaction) is still due.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from p2p_aios.errors import invariant
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.lookup import list_workers, read_worker
from p2p_aios.ledger.state import StateReader
from p2p_aios.node.work.kinds import Duty, Kinds, Seen, Source
from p2p_aios.units import Address

DutiesByContributor = dict[Address | None, list[Duty]]
"""What one record asks, by the contributor who must act; None: the validator itself."""


class DutyBook:
    """Everything due from the node of one validator: from the validator itself, and from the
    contributors that named it as their home."""

    def __init__(self, validator: Address, kinds: Kinds) -> None:
        self._validator = validator
        self._kinds = kinds
        self._sources: dict[bytes, Source[Any]] = {}
        """By the prefix of their table."""
        for kind in kinds:
            prefix = kind.source.table.prefix
            known = self._sources.setdefault(prefix, kind.source)
            invariant(known is kind.source, f"the source of {kind.name} exists twice")
        self._watched = (
            WORKERS.prefix,
            *(key + validator if each.is_own_only else key for key, each in self._sources.items()),
        )
        """How the keys of the records that may matter begin."""
        self._ours: set[Address] = set()
        """Contributors whose home is this validator."""
        self._asked: dict[bytes, DutiesByContributor] = {}
        """By the record's key in the state, whoever must act."""
        self.due: dict[Duty, None] = {}
        """In the order in which it fell due."""
        self.counts: Counter[type[Duty]] = Counter()
        """How many of each kind are due."""

    def read(self, state: StateReader) -> tuple[Duty, ...]:
        """Start again from the whole state; takes seconds where it is full. All that is due."""
        asked: dict[bytes, DutiesByContributor] = {}
        for prefix, source in self._sources.items():
            for key, record in source.list_open(state):
                asked[prefix + key] = self._find(source, Seen(record, key, state, self._validator))
        self._ours = self._list_ours(state, asked.values())
        self._asked.clear()
        self.due.clear()
        self.counts.clear()
        for key, found in asked.items():
            self._enter(key, found)
        return tuple(self.due)

    def follow(
        self, state: StateReader, writes: Iterable[Mapping[bytes, bytes | None]]
    ) -> tuple[Duty, ...]:
        """Look at what final blocks wrote, oldest first; `state` is the one after them. Returns
        what has fallen due."""
        fresh: list[Duty] = []
        last = self._last_values(writes)
        for key, value in last.items():
            if key.startswith(WORKERS.prefix):
                home = None if value is None else WORKERS.decode(value).home
                fresh.extend(self._settle_home(Address(key[1:]), home))
        for key, value in last.items():
            source = self._sources.get(key[:1])
            if source is not None:
                found: DutiesByContributor = {}
                if value is not None:
                    record = source.table.decode(value)
                    found = self._find(source, Seen(record, key[1:], state, self._validator))
                fresh.extend(self._enter(key, found))
        return tuple(duty for duty in fresh if duty in self.due)

    def is_touched_by(self, writes: Iterable[Mapping[bytes, bytes | None]]) -> bool:
        """Whether `follow` has anything to look at."""
        return bool(self._last_values(writes))

    def _last_values(
        self, writes: Iterable[Mapping[bytes, bytes | None]]
    ) -> dict[bytes, bytes | None]:
        """The last value of each record that may matter."""
        last: dict[bytes, bytes | None] = {}
        for block in writes:
            for key, value in block.items():
                if key.startswith(self._watched):
                    last[key] = value
        return last

    def _find(self, source: Source[Any], seen: Seen[Any]) -> DutiesByContributor:
        asked: DutiesByContributor = {}
        for kind in self._kinds:
            if kind.source is source:
                for duty in kind.find(seen):
                    asked.setdefault(duty.worker, []).append(duty)
        return asked

    def _list_ours(self, state: StateReader, asked: Iterable[DutiesByContributor]) -> set[Address]:
        known = {worker.address: worker for worker in list_workers(state)}
        # Retired workers are in no list, but must still finish what they began.
        busy = {worker for found in asked for worker in found if worker is not None}
        retired = map(partial(read_worker, state), busy - known.keys())
        known |= {worker.address: worker for worker in retired if worker is not None}
        return {worker.address for worker in known.values() if worker.home == self._validator}

    def _enter(self, key: bytes, found: DutiesByContributor) -> list[Duty]:
        """Replace what a record asked for; the duties that are new."""
        before = self._asked.pop(key, {})
        if found:
            self._asked[key] = found
        wanted = dict.fromkeys(self._asked_of_us(found))
        self._drop(duty for duty in self._asked_of_us(before) if duty not in wanted)
        fresh = [duty for duty in wanted if duty not in self.due]
        self._add(fresh)
        return fresh

    def _asked_of_us(self, asked: DutiesByContributor) -> Iterator[Duty]:
        for worker, duties in asked.items():
            if worker is None or worker in self._ours:
                yield from duties

    def _settle_home(self, worker: Address, home: Address | None) -> list[Duty]:
        """A worker came, left or changed its home. What has become ours by that."""
        is_ours = home == self._validator
        if is_ours == (worker in self._ours):
            return []
        duties = [duty for asked in self._asked.values() for duty in asked.get(worker, ())]
        if is_ours:
            self._ours.add(worker)
            self._add(duties)
            return duties
        self._ours.discard(worker)
        self._drop(duties)
        return []

    def _add(self, duties: Iterable[Duty]) -> None:
        for duty in duties:
            if duty not in self.due:
                self.due[duty] = None
                self.counts[type(duty)] += 1

    def _drop(self, duties: Iterable[Duty]) -> None:
        for duty in duties:
            if duty in self.due:
                del self.due[duty]
                self.counts[type(duty)] -= 1
