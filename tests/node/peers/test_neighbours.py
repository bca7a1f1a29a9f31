"""IPFS programs are asked only for public files."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio

from p2p_aios.codec.cid import DAG_CBOR, DAG_PB, RAW, cid_of, fragment_cid
from p2p_aios.network.bitswap import PROTOCOL
from p2p_aios.node.peers.ipfs import fetch_block
from p2p_aios.units import Cid, Hash


@pytest.mark.parametrize(
    ("cid", "is_asked"),
    [
        (cid_of(b"", RAW), True),
        (cid_of(b"", DAG_PB), True),
        (cid_of(b"", DAG_CBOR), False),
        (fragment_cid(Hash(bytes(32))), False),
    ],
)
async def test_nobody_outside_learns_who_reads_an_encrypted_file(cid: Cid, is_asked: bool) -> None:
    """Its map and its fragments are only at nodes of this network."""

    async def fetch(*_: object) -> bytes:
        await trio.lowlevel.checkpoint()
        return b"block"

    network: Any = SimpleNamespace(
        peers=SimpleNamespace(connected=lambda: [SimpleNamespace(peer=b"program")]),
        host=SimpleNamespace(
            config=SimpleNamespace(protocol=str), speaks=lambda _, name: name == PROTOCOL
        ),
        bitswap=SimpleNamespace(fetch=fetch),
        records=SimpleNamespace(is_reachable=False),
    )
    assert await fetch_block(network, cid) == (b"block" if is_asked else None)
