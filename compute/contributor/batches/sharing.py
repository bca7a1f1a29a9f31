"""Shares the rows of a part among actors: on Ray one for each core, if no other batch runs.
The chats of a large model get one actor on each machine, so its weights are in memory once.

An actor gets rows only after it has loaded the model. So a machine that is slow, full or switched
off keeps its own actors waiting, and no part.
"""

import logging
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Final

from compute.batch.encryption import OpenedPart, PartCipher
from compute.batch.parts import PartCodec, RowResult
from compute.contributor.batches.activity import RunningPart
from compute.contributor.batches.model_work import ActorKey, EncryptedWork, ModelWork
from compute.contributor.batches.pieces import PartPieces, RowPiece
from compute.contributor.pool.actors import (
    ActorAnswer,
    ActorPool,
    PartRun,
    PlacedActor,
    PoolMachine,
    WorkKind,
)
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.ledger.compute.windows import is_large
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Millis

DEATHS_MAX: Final = 3
"""Of actors, for each core and part. Its rows may be what ends them."""
LIGHT_WORK_MAX: Final = 1 << 32
"""Rows of a table, times the bytes of their model. One core needs about a second for that."""

log = logging.getLogger(__name__)


def share_part(
    pool: ActorPool,
    part: EnginePart,
    inputs: Sequence[bytes],
    allowed: AllowedBases,
    key: PartKey | None,
    draft: str | None = None,
) -> bytes:
    """Calculate the output of a part. key: that of a confidential one. draft: as in `BatchConsent`.

    Raises as `PartCodec`, `PartCipher` and `ActorPool.wait`, and as `ModelWork` if no machine
    succeeds.
    """
    if key is None:
        codec = PartCodec(part)
        opened = OpenedPart(part, codec.decode_rows(inputs[0]), tuple(inputs[1:]))
        return codec.encode_results(_calculate(pool, opened, allowed, None, draft))
    cipher = PartCipher(part, key)
    return cipher.encode_results(_calculate(pool, cipher.open(inputs), allowed, ActorKey(), draft))


def _calculate(
    pool: ActorPool,
    opened: OpenedPart,
    allowed: AllowedBases,
    key: ActorKey | None,
    draft: str | None,
) -> Sequence[RowResult]:
    part = opened.part
    title = base.title if (base := part.spec.fetched_base) else ""
    shown = RunningPart(part.batch, part.part, part.rows, title, Millis(time.time_ns() // 10**6))
    work = ModelWork(part.spec, opened.blobs, allowed, draft)
    run = PartRun(WorkKind.BATCH, (part.batch, part.spec), work, shown)
    if key is not None:
        run.work = EncryptedWork(part.spec, b"")
        run.pack_work = lambda: EncryptedWork(part.spec, key.encrypt(work))
    run.is_large = part.spec.engine.task == "chat" and is_large(part.spec.base)
    is_cut = pool.machines.is_ray and not _is_light(part, work)
    return _SharedPart(pool, run, opened.rows, is_cut, key).calculate()


def _is_light(part: EnginePart, work: ModelWork) -> bool:
    """Tell whether a part stays whole, because the calls for its pieces would take longer."""
    is_table = part.spec.engine.format == "trained" and part.spec.base is None
    return is_table and part.rows * sum(map(len, work.blobs)) <= LIGHT_WORK_MAX


class _SharedPart:
    def __init__(
        self,
        pool: ActorPool,
        run: PartRun,
        rows: Sequence[bytes],
        is_cut: bool,
        key: ActorKey | None,
    ) -> None:
        self._pool, self._run, self._rows, self._key = pool, run, len(rows), key
        actors = len(pool.cores) if run.is_large else sum(pool.cores.values())
        self._pieces = PartPieces(rows, actors if is_cut else 0)
        self._given: dict[object, RowPiece] = {}
        """By call."""
        self._deaths: Counter[PoolMachine] = Counter()
        self._faults: defaultdict[PoolMachine, list[AiosError]] = defaultdict(list)
        """Each takes one actor from the part's share of the machine."""

    def calculate(self) -> Sequence[RowResult]:
        pool = self._pool
        with pool.running(self._run):
            pool.machines.is_giving_way(True)
            while not self._pieces.is_done:
                faults = [fault for machine in pool.cores for fault in self._faults[machine]]
                if faults and not self._given and not any(map(self._count_share, pool.cores)):
                    # The agent never tries again after an Invalid.
                    raise max(faults, key=lambda fault: isinstance(fault, Unavailable))
                if not pool.machines.is_giving_way(False):
                    # The machine that has answered last is the most likely to be on.
                    for machine in sorted(pool.cores, key=lambda own: -pool.useful_s.get(own, 0)):
                        self._hand_out(machine)
                for answer in pool.wait(self._run):
                    self._take(answer)
        return self._pieces.results()

    def _count_share(self, machine: PoolMachine) -> int:
        batches = sum(run.kind is WorkKind.BATCH for run in self._pool.runs)
        is_spread = self._pool.machines.is_ray and not self._run.is_large
        actors = -(-self._pool.cores[machine] // batches) if is_spread else 1
        return max(0, actors - len(self._faults[machine]))

    def _hand_out(self, machine: PoolMachine) -> None:
        pool, run = self._pool, self._run
        busy = pool.busy(machine, run.kind)
        others = [actor for actor in busy if not self._is_own(actor)]
        for _ in range(len(busy) - len(others), self._count_share(machine)):
            if (actor := pool.find_actor(run, machine)) is None:
                return
            # In Ray's queue, it would wait for the other batch.
            actor.has_core = not any(other.has_core for other in others)
            if actor.work != run.work:
                self._ask(actor, ())
            elif (piece := self._pieces.take(machine.id, time.monotonic())) is not None:
                self._given[self._ask(actor, piece.rows)] = piece
            else:
                return

    def _ask(self, actor: PlacedActor, rows: Sequence[bytes]) -> object:
        if self._key is None:
            return self._pool.ask(actor, self._run, rows, self._rows)
        return self._pool.ask(actor, self._run, self._key.encrypt(rows), self._rows, self._key)

    def _is_own(self, actor: PlacedActor) -> bool:
        """Also if it has a call of an ended part, which a further actor would not make faster."""
        if actor.run in self._pool.runs:
            return actor.run is self._run
        return actor.work == self._run.work if actor.is_loading else actor.run.job == self._run.job

    def _take(self, answer: ActorAnswer) -> None:
        pool, machine, now_s = self._pool, answer.actor.machine, time.monotonic()
        if (piece := self._given.pop(answer.call, None)) is not None:
            given_s = piece.given_s.pop(machine.id)
            if not self._pieces.awaits(piece):
                return
        self._deaths[machine] += answer.has_died
        if answer.has_died and self._deaths[machine] % DEATHS_MAX:
            return
        if isinstance(fault := answer.value, AiosError):
            self._faults[machine].append(fault)
            if pool.machines.is_ray and pool.told.get(machine) != str(fault):
                log.warning("machine %s (%s) cannot calculate this batch: %s", *machine[1:], fault)
            pool.told[machine] = str(fault)
        elif piece is not None:
            results = answer.value if self._key is None else self._key.decrypt(answer.value)
            self._pieces.finish(piece, results, now_s - given_s)
            pool.useful_s[machine] = now_s
            pool.activity.count_rows((machine.host, machine.ip), len(piece.rows))
