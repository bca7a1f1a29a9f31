"""Requests between nodes. Each one has its own stream, with one request and one response.

A node that is behind asks for ranges of finalized blocks. The blob store asks for blobs by CID.
A response has at most `RESPONSE_BYTES_MAX` bytes.
"""

from collections.abc import Iterable
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.event import Code
from p2p_aios.units import Cid, Epoch, Hash, Height

REQUEST_BYTES_MAX: Final = 2048
"""Largest encoded request."""
CHUNK_BYTES_MAX: Final = 1 << 20
"""Largest part of a blob in one response: a whole fragment of a stored file. Its holder hashes the
fragment for each request, to notice damages."""
RESPONSE_BYTES_MAX: Final = CHUNK_BYTES_MAX + 256
"""Largest encoded response."""
RANGE_BLOCKS_MAX: Final = 64
"""Largest number of blocks in one response."""
BLOB_BYTES_MAX: Final = 64 << 20
"""Limit of the decoder for a blob. The protocol's limit is `Params.blob_bytes_max`."""
BLOBS_TOGETHER_MAX: Final = 32
"""Largest number of blobs in one response."""
ADDRESSES_MAX: Final = 256
"""Largest number of addresses in one response."""
PeerAddressText = Annotated[str, Size(1, 160)]
"""A multiaddress with its /p2p/ part."""
_ENVELOPE_BYTES: Final = 16
"""Upper limit for the tag and the lengths around the blocks of a response."""


@dataclass(frozen=True, slots=True)
class GetStatus:
    """Asks for the last finalized block. Answered by Status."""


@dataclass(frozen=True, slots=True)
class GetBlocks:
    """Asks for finalized blocks from `start` upward. Answered by Blocks."""

    start: Height
    count: Annotated[int, Range(1, RANGE_BLOCKS_MAX)]


@dataclass(frozen=True, slots=True)
class GetBlob:
    """Asks for the bytes of a blob from `offset` on. Answered by BlobChunk, or
    Refused(`blob_absent`)."""

    cid: Cid
    offset: Annotated[int, Range(0, BLOB_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class HasBlob:
    """Asks whether the peer has a blob. Answered by BlobSize, or Refused(`blob_absent`)."""

    cid: Cid


@dataclass(frozen=True, slots=True)
class GetSmallBlobs:
    """Asks for several blobs at once. Answered by SmallBlobs."""

    cids: Annotated[tuple[Cid, ...], Size(1, BLOBS_TOGETHER_MAX)]


@dataclass(frozen=True, slots=True)
class GetAddresses:
    """Asks where the members of the committees are. Answered by MemberAddresses."""

    own: Annotated[tuple[PeerAddressText, ...], Size(0, 1)]
    """Where others can reach the sender."""


PeerRequest = Annotated[
    GetStatus | GetBlocks | GetBlob | HasBlob | GetAddresses | GetSmallBlobs,
    Variants(
        {
            1: GetStatus,
            2: GetBlocks,
            3: GetBlob,
            4: HasBlob,
            5: GetAddresses,
            6: GetSmallBlobs,
        }
    ),
]


@dataclass(frozen=True, slots=True)
class Status:
    """The sender's last finalized block."""

    height: Height
    hash: Hash
    epoch: Epoch


@dataclass(frozen=True, slots=True)
class Blocks:
    """The requested blocks, or the first ones of them if not all fit.

    If possible, the last one has a certificate. Empty if the sender does not have the first block.
    """

    blocks: Annotated[tuple[FinalizedBlock, ...], Size(0, RANGE_BLOCKS_MAX)]


@dataclass(frozen=True, slots=True)
class BlobChunk:
    """A part of a blob. The receiver checks the hash when it has all parts."""

    size: Annotated[int, Range(0, BLOB_BYTES_MAX)]
    """Size of the whole blob in bytes."""
    offset: Annotated[int, Range(0, BLOB_BYTES_MAX)]
    data: Annotated[bytes, Size(0, CHUNK_BYTES_MAX)]
    """Empty only at the end of the blob."""


@dataclass(frozen=True, slots=True)
class BlobSize:
    size: Annotated[int, Range(0, BLOB_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class SmallBlobs:
    blobs: Annotated[
        tuple[Annotated[bytes, Size(0, CHUNK_BYTES_MAX)] | None, ...], Size(0, BLOBS_TOGETHER_MAX)
    ]
    """In the order of the request. None if the sender does not have a blob, or if it does not fit
    into the response."""


@dataclass(frozen=True, slots=True)
class MemberAddresses:
    addresses: Annotated[tuple[PeerAddressText, ...], Size(0, ADDRESSES_MAX)]
    """Addresses of committee members that the sender knows."""


@dataclass(frozen=True, slots=True)
class RequestRefused:
    """The reason why a request is not answered."""

    code: Code
    message: Annotated[str, Size(0, 512)]


Response = Annotated[
    Status | Blocks | BlobChunk | BlobSize | MemberAddresses | SmallBlobs | RequestRefused,
    Variants(
        {
            1: Status,
            2: Blocks,
            3: BlobChunk,
            4: BlobSize,
            5: MemberAddresses,
            6: SmallBlobs,
            15: RequestRefused,
        }
    ),
]


def encode_request(request: PeerRequest) -> bytes:
    return schema.encode_as(PeerRequest, request)


def decode_request(data: bytes) -> PeerRequest:
    """Raises Invalid with the codes of `schema.decode`."""
    request: PeerRequest = schema.decode_as(PeerRequest, data, REQUEST_BYTES_MAX)
    return request


def encode_response(response: Response) -> bytes:
    return schema.encode_as(Response, response)


def decode_response(data: bytes) -> Response:
    """Raises Invalid with the codes of `schema.decode`."""
    response: Response = schema.decode_as(Response, data, RESPONSE_BYTES_MAX)
    return response


def refusal(code: str, message: str) -> RequestRefused:
    """A refusal. The message is cut to the largest length in a response."""
    return RequestRefused(code, message.encode()[:512].decode(errors="ignore"))


def blocks_that_fit(blocks: Iterable[FinalizedBlock], count: int) -> Blocks:
    """The answer to GetBlocks, made from consecutive `blocks`. Reads no more of them than needed.

    The answer ends with a block that has a certificate, because the receiver cannot accept the
    blocks after it yet. If no such block fits, the answer ends without one.
    """
    taken: list[FinalizedBlock] = []
    certified, size = 0, _ENVELOPE_BYTES
    for block in blocks:
        size += len(schema.encode(block))
        if size > RESPONSE_BYTES_MAX:
            break
        taken.append(block)
        if block.certificate is not None:
            certified = len(taken)
        if len(taken) == min(count, RANGE_BLOCKS_MAX):
            break
    return Blocks(tuple(taken[: certified or len(taken)]))
