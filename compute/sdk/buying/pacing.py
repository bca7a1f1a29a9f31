"""Uploads public blobs within the limits of the node, or says how long they must wait.

Nothing here sleeps. A run that waits only sends nothing new, so it still collects its results, and
can be cancelled. It asks the node before each upload, so that no bytes travel in vain.
"""

from collections.abc import Callable, Mapping, Sequence

from compute.sdk.buying.core.messages import Deferred
from compute.sdk.buying.outcomes import FULL_STORE
from p2p_aios.errors import Invalid
from p2p_aios.params import Params
from p2p_aios.progress import describe_duration
from p2p_aios.sdk.client import Client
from p2p_aios.types.retention import HOUR_S, UPLOAD_BYTES_MIN, Retention, UploadAllowance
from p2p_aios.units import Cid


class Uploader:
    """What one run knows of its node's quota and store."""

    def __init__(self, client: Client, params: Params) -> None:
        self._client, self._params = client, params
        self._room_bytes: int | None = None

    async def upload(
        self,
        blobs: Mapping[Cid, bytes],
        later_bytes: int = 0,
        on_share: Callable[[float], None] = lambda _share: None,
    ) -> Deferred | None:
        """Give the node those inputs of an order that it lacks, or say why that has to wait.

        They wait together, because a node soon deletes a blob that no order names.
        later_bytes: what the job will upload after them. on_share: gets the progress, if several
        blobs travel. Raises as `require_fit`.
        """
        missing = await find_missing(self._client, blobs)
        sizes = [*map(len, missing.values())]
        if missing and (deferred := await self._find_limit(sizes, later_bytes)):
            return deferred
        sent, total = 0, count_uploads(sizes)
        for cid, blob in missing.items():
            if len(missing) > 1:
                on_share(sent / total)
            sent += count_uploads([len(blob)])
            await self._client.blobs.put(blob, cid)
        return None

    async def _find_limit(self, sizes: Sequence[int], later_bytes: int) -> Deferred | None:
        store = await self._client.blobs.read_room()
        allowance = store.uploads or UploadAllowance(self._params.blob_bytes_max, store.quota_bytes)
        require_fit(allowance, sizes)
        if wait_s := refill_s(allowance, counted := count_uploads(sizes)):
            total = describe_duration(refill_s(allowance, counted + later_bytes))
            outlook = f"the remaining {describe_bytes(counted + later_bytes)} take about {total}"
            return Deferred(describe_quota(allowance), wait_s, outlook)
        if self._room_bytes is None:
            self._room_bytes = fair_room(store)
        room = min(allowance.room_bytes, self._room_bytes + sum(sizes))
        return Deferred(FULL_STORE) if store.needed_bytes + sum(sizes) > room else None


async def find_missing(client: Client, blobs: Mapping[Cid, bytes]) -> dict[Cid, bytes]:
    """Keep the blobs that the node lacks."""
    return {cid: blob for cid, blob in blobs.items() if not await client.has_blob(cid)}


def count_uploads(sizes: Sequence[int]) -> int:
    """Add up what blobs of these sizes take of an hourly quota."""
    return sum(max(size, UPLOAD_BYTES_MIN) for size in sizes)


def refill_s(allowance: UploadAllowance, size: int) -> float:
    """Calculate how long an hourly quota needs for so many bytes."""
    lacking = max(0, size - allowance.left_bytes)
    return HOUR_S * lacking / allowance.hourly_bytes if allowance.hourly_bytes else 0.0


def describe_misfit(allowance: UploadAllowance, sizes: Sequence[int]) -> str:
    """Name the limit that the blobs of one order exceed however long they wait. Empty if none."""
    hourly = "account_bytes_per_hour (for workers and members, worker_bytes_per_hour)"
    for size, limit, where, setting in (
        (max(sizes, default=0), allowance.blob_bytes_max, "one blob", "rpc.limits.blob_bytes_max"),
        (count_uploads(sizes), allowance.hourly_bytes, "an hour", f"rpc.limits.{hourly}"),
        (sum(sizes), allowance.room_bytes, "its store", "store.blob_quota_bytes"),
    ):
        if limit is not None and size > limit:
            return (
                f"one order needs {describe_bytes(size)}, but the node allows you "
                f"{describe_bytes(limit)} in {where}; ask its operator to raise {setting}"
            )
    return ""


def require_fit(allowance: UploadAllowance, sizes: Sequence[int], remedy: str = "") -> None:
    """Refuse an order whose blobs the node can never take. Raises Invalid(`job_too_large`)."""
    if misfit := describe_misfit(allowance, sizes):
        raise Invalid("job_too_large", f"{misfit}, {remedy}or use another --rpc, or --local")


def fair_room(store: Retention) -> int:
    """Choose how far a job that begins now may fill the store, even with the operator's token.

    Above three quarters, the node would refuse the results of workers. A store that is more than
    half full may stay so, and must not stop all jobs.
    """
    free = store.quota_bytes - store.needed_bytes
    return max(store.quota_bytes // 2, store.needed_bytes + free // 8)


def describe_quota(allowance: UploadAllowance) -> str:
    """Name the hourly quota as a cause of waiting."""
    hourly = describe_bytes(allowance.hourly_bytes or 0)
    return f"the node lets your account upload {hourly} an hour"


def describe_bytes(size: int) -> str:
    """Write a size in the unit of the node's limits."""
    return f"{size / 2**20:,.0f} MiB" if size >= 10 << 20 else f"{size / 2**10:,.0f} KiB"
