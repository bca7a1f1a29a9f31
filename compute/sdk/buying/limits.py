"""Says before the payment how long limits will make a job wait, or that it cannot pass one."""

import math
import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import trio

from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.pacing import (
    count_uploads,
    describe_bytes,
    describe_misfit,
    describe_quota,
    fair_room,
    find_missing,
    refill_s,
    require_fit,
)
from compute.sdk.buying.prices import pinned_s
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.params import Params
from p2p_aios.progress import describe_duration
from p2p_aios.sdk.client import Client
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.retention import UPLOAD_BYTES_MIN, Retention, UploadAllowance
from p2p_aios.units import Cid

if TYPE_CHECKING:  # A training loads no tasks of batches.
    from compute.sdk.buying.rows import RowSpool

PARTS_MAX: Final = 1 << 20
"""So many fit into the record of a batch."""
MODEL_BYTES_MAX: Final = (256 << 20) - PART_BYTES_MAX
"""What the inputs that a worker accepts leave beside the rows. A brought model may be larger."""
OUTPUT_PER_RESULT: Final = 5
"""As text, a vector takes up to so many times its bytes."""


@dataclass(frozen=True, slots=True)
class LimitForecast:
    """What the unordered work of a job asks of its node. Both are estimates."""

    upload_bytes: int = 0
    quota_wait_s: int = 0
    """Until the node's quota and store have taken these bytes. Workers calculate meanwhile."""


def check_size(
    journal: PartJournal,
    spool: "RowSpool",
    unordered: Iterable[int],
    spec: EngineSpec,
    blobs: Sequence[bytes],
    warn: Callable[[str], None],
) -> float:
    """Hold a batch against the limits that need no node. Returns the unordered share of its rows.

    Raises Invalid(`job_too_large`), Unavailable(`disk_full`).
    """
    parts = journal.parts
    if len(parts) > PARTS_MAX:
        why = f"a batch has at most {PARTS_MAX:,} parts; raise --part-rows, or divide the input"
        raise Invalid("job_too_large", why)
    if not spec.brought_mib and sum(map(len, blobs)) > MODEL_BYTES_MAX:
        why = f"workers take a model of at most {describe_bytes(MODEL_BYTES_MAX)}; use --local"
        raise Invalid("job_too_large", why)
    share = sum(parts[number].rows for number in unordered) / spool.count
    results = math.ceil(share * spool.result_bytes)
    wanted = results + OUTPUT_PER_RESULT * spool.result_bytes
    _check_disk(journal.path, math.ceil(share * spool.value_bytes), wanted, warn)
    return share


async def check_rows(
    client: Client,
    params: Params,
    model_blobs: Mapping[Cid, bytes],
    warn: Callable[[str], None],
    *,
    sizes: Iterable[int],
    parts: int,
    rows: int,
    results: int,
) -> LimitForecast:
    """Hold public parts against the node's limits. Raises Invalid(`job_too_large`).

    sizes: of each part, read only if necessary. rows, results: the bytes of all parts.
    """
    room = await _read_room(client, params, warn)
    model = [*map(len, (await find_missing(client, model_blobs)).values())]
    require_fit(room.allowance, model)
    if describe_misfit(room.allowance, [*model, PART_BYTES_MAX]):
        for size in sizes:
            await trio.lowlevel.checkpoint()
            require_fit(room.allowance, [*model, size], "lower --part-rows, ")
    if results / parts > room.allowance.blob_bytes_max:
        warn("the results of a part may exceed the node's largest blob; lower --part-rows")
    counted = count_uploads(model) + max(rows, parts * UPLOAD_BYTES_MIN)
    sent = sum(model) + rows
    return LimitForecast(sent, room.forecast_wait_s(counted, sent + results))


async def check_uploads(
    client: Client,
    params: Params,
    blobs: Mapping[Cid, bytes],
    warn: Callable[[str], None],
    orders: Sequence[Sequence[Cid]] = (),
) -> LimitForecast:
    """Hold the inputs of a training against the node's limits. Raises Invalid(`job_too_large`).

    orders: the blobs of each trial, unless one needs them all.
    """
    missing = await find_missing(client, blobs)
    if not (sizes := [*map(len, missing.values())]):
        return LimitForecast()
    room = await _read_room(client, params, warn)
    for cids in orders or [list(blobs)]:
        require_fit(room.allowance, [len(missing[cid]) for cid in missing.keys() & cids])
    return LimitForecast(sum(sizes), room.forecast_wait_s(count_uploads(sizes), sum(sizes)))


@dataclass(frozen=True, slots=True)
class _NodeRoom:
    store: Retention
    allowance: UploadAllowance
    pinned_s: float
    warn: Callable[[str], None]

    def forecast_wait_s(self, counted_bytes: int, stored_bytes: int) -> int:
        """The warnings name no time, so that a second quote does not repeat them."""
        if quota_s := refill_s(self.allowance, counted_bytes):
            self.warn(f"the job will wait, because {describe_quota(self.allowance)}")
        room = max(1, min(self.allowance.room_bytes, fair_room(self.store)))
        turns = max(0, math.ceil((self.store.needed_bytes + stored_bytes) / room) - 1)
        if (store_s := turns * self.pinned_s) > quota_s:
            self.warn(
                "the job may wait for room in the node's store, which frees rows and results "
                f"after {describe_duration(self.pinned_s)}"
            )
        if stored_bytes > self.store.quota_bytes:
            self.warn("the job is larger than the node's store, so keep your input and output")
        return math.ceil(max(quota_s, store_s))


async def _read_room(client: Client, params: Params, warn: Callable[[str], None]) -> _NodeRoom:
    store = await client.blobs.read_room()
    allowance = store.uploads or UploadAllowance(params.blob_bytes_max, store.quota_bytes)
    if client.blobs.is_guest and not allowance.asks_peers:
        warn("the node fetches no results from other nodes for you; use the --rpc of a validator")
    return _NodeRoom(store, allowance, pinned_s(params), warn)


def _check_disk(journal: Path, due_bytes: int, wanted: int, warn: Callable[[str], None]) -> None:
    """The journal holds all results until the output is complete. Only `due_bytes` are sure."""
    disk = shutil.disk_usage(journal.parent)
    if not disk.total:  # Some network disks tell no sizes.
        return
    if disk.free < due_bytes:
        raise Unavailable(
            "disk_full",
            f"{journal} needs about {describe_bytes(due_bytes)} more for the results, but its disk "
            f"has {describe_bytes(disk.free)} free; free some space, or use another disk",
        )
    if disk.free < wanted:
        warn(
            f"results and output may need {describe_bytes(wanted)}, more than the disk has free; "
            "if it fills up, the job stops, and can go on later"
        )
