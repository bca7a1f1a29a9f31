"""The answer of a node about the blobs that it keeps and takes. It is not part of consensus."""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.views import PAGE_MAX, Natural
from p2p_aios.units import Cid, Millis

HOUR_S: Final = 3600
UPLOAD_BYTES_MIN: Final = 1 << 16
"""A smaller blob counts as so many bytes of an account, because it needs a file and a pin."""
AskedCids = Annotated[tuple[Cid, ...], Size(0, PAGE_MAX)]


class BlobRole(IntEnum):
    """What a blob is for. In a full store, the blobs of rounds give way before models."""

    OTHER = 0
    """No settled round names it. It is kept for a challenge window, or as part of an object."""
    ROUND = 1
    """It is needed to calculate a round again."""
    MODEL = 2
    """The best or last model of a finished task, a document that belongs to it, or the rows of
    a fairness standard."""


@dataclass(frozen=True, slots=True)
class BlobRetention:
    cid: Cid
    role: BlobRole
    is_held: bool
    """Whether this node has the blob now."""
    until_ms: Millis | None
    """It is kept at least until this time, unless the store is full. None: for ever, if it is
    held."""
    deleted_ms: Millis | None
    """When this node deleted it. Only known for models and the blobs of rounds."""
    gave_way: bool
    """Whether it was deleted before its time, because the store was full."""


@dataclass(frozen=True, slots=True)
class UploadAllowance:
    """What a node lets one caller upload."""

    blob_bytes_max: Natural
    room_bytes: Natural
    """It refuses a blob with which those that are not archived would exceed this size."""
    hourly_bytes: Natural | None = None
    """The quota of the caller's account, which refills evenly. None: it has no such limit."""
    left_bytes: Natural = 0
    """What it can use of that now. A blob counts as at least 64 KiB."""
    asks_peers: bool = True
    """Whether the node fetches blobs that it lacks for the caller, such as results."""


@dataclass(frozen=True, slots=True)
class Retention:
    models_ms: Millis | None
    """For how long after the end of its task a model is kept. None: for ever."""
    rounds_ms: Millis | None
    """The same for the blobs of rounds."""
    quota_bytes: Natural
    held_bytes: Natural
    """Size of all blobs."""
    archived_bytes: Natural
    """Size of those that no duty needs any more. They give way if the store is full."""
    blobs: Annotated[tuple[BlobRetention, ...], Size(0, PAGE_MAX)]
    """In the order of the question."""
    uploads: Annotated[UploadAllowance | None, Since(5)] = None
    """What the caller may upload. Before it signs in: what a new account may."""

    @property
    def needed_bytes(self) -> int:
        """The size of the blobs that do not give way."""
        return self.held_bytes - self.archived_bytes
