"""CAR archives have the CIDs of other IPFS programs."""

import random
from collections.abc import AsyncIterator
from io import BytesIO

import pytest

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.storage.objects.car import CHUNK_BYTES, write_car


async def pieces_of(data: bytes, size: int) -> AsyncIterator[bytes]:
    for start in range(0, len(data), size):
        yield data[start : start + size]


@pytest.mark.parametrize(
    ("seed", "size", "cid"),
    [
        (99, 5_182_012, "bafybeiaqev75ztswco6h2bj76k3fwfiubpqb7axhtklmxbhfew6d6627pq"),
        (5, 180 * CHUNK_BYTES + 77, "bafybeigbkcrbzoblmhyd6fwtalfaf4qavuwcqj5q3y25jkcsj2aurllniu"),
    ],
)
async def test_the_cid_is_that_of_the_reference_importer(seed: int, size: int, cid: str) -> None:
    """ipfs-unixfs-importer (npm) with chunks of 256 KiB, raw leaves and 174 links. `@ipld/car` and
    ipfs-unixfs-exporter read these archives back. The second file has two levels of nodes."""
    data = random.Random(seed).randbytes(size)
    written = await write_car(pieces_of(data, 4_194_288), BytesIO())
    assert format_cid(written) == cid


@pytest.mark.parametrize("data", [b"", b"hello"])
async def test_a_small_file_is_a_single_block(data: bytes) -> None:
    archive = BytesIO()
    assert await write_car(pieces_of(data, 3), archive) == cid_of(data)
    assert archive.getvalue().endswith(bytes([36 + len(data)]) + cid_of(data) + data)
    assert archive.getvalue()[14:50] == cid_of(data), "the root is in the header"
