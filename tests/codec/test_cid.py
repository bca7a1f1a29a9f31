"""Content identifiers against the multiformats text form."""

import base64
import hashlib

import pytest

from p2p_aios.codec.cid import (
    DAG_CBOR,
    DAG_PB,
    RAW,
    cid_of,
    digest_of,
    format_cid,
    fragment_cid,
    is_cid,
    is_fragment,
    matches,
    parse_cid,
    version_0_of,
    version_1_of,
)
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.errors import Invalid

HELLO = "bafkreibm6jg3ux5qumhcn2b3flc3tyu6dmlb4xa7u5bf44yegnrjhc4yeq"
"""The raw CID of b"hello" as every IPFS tool prints it (base32 of 01 55 12 20 || sha256)."""
OLD = "Qmf412jQZiuVUtdgnB36FXFX7xg5V6KEbSJ4dpQuhkLyfD"
"""What `ipfs add` prints for `hello world` (IPIP-499)."""
OLD_BLOCK = b"\x0a\x11\x08\x02\x12\x0bhello world\x18\x0b"


def test_version_0_becomes_version_1_and_is_no_cid_of_the_chain() -> None:
    assert parse_cid(OLD) == cid_of(OLD_BLOCK, DAG_PB)
    assert version_1_of(version_0_of(parse_cid(OLD))) == parse_cid(OLD)
    assert not is_cid(version_0_of(parse_cid(OLD)))


def test_known_cid_of_hello() -> None:
    digest = hashlib.sha256(b"hello").digest()
    written = base64.b32encode(b"\x01\x55\x12\x20" + digest).decode().lower().rstrip("=")
    assert format_cid(cid_of(b"hello")) == "b" + written == HELLO


@pytest.mark.parametrize("codec", [RAW, DAG_CBOR])
def test_text_round_trip(codec: int) -> None:
    cid = cid_of(b"content", codec)
    assert is_cid(cid)
    assert parse_cid(format_cid(cid)) == cid
    assert matches(cid, b"content")
    assert not matches(cid, b"other")


def test_fragments_are_named_by_the_root_of_their_leaves() -> None:
    data = bytes(3000)
    cid = fragment_cid(leaf_root(data))
    assert cid[2:6] == b"\x81\x80\xc0\x01", "0x300001 as a varint, for private use"
    assert is_cid(cid)
    assert is_fragment(cid)
    assert not is_fragment(cid_of(data))
    assert digest_of(cid) == leaf_root(data)
    assert parse_cid(format_cid(cid)) == cid
    assert matches(cid, data)
    assert not matches(cid, data[:-1])


def test_codec_is_part_of_the_name() -> None:
    assert cid_of(b"x", RAW) != cid_of(b"x", DAG_CBOR)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "b",
        HELLO.upper(),
        HELLO[:-1],
        HELLO + "a",
        HELLO + "=",
        "z" + HELLO[1:],
        HELLO[:-1] + "r",  # set bits in the padding: another spelling of the same bytes
        HELLO.replace("a", "1"),
        "bé",
        "b\x00",
        OLD[:-1],
        OLD[:-1] + "0",
        "Qm" + "z" * 44,  # another length of the digest
        "Qm" + "1" * 44,
        "b" * 100_000,
    ],
)
def test_other_texts_are_refused(text: str) -> None:
    with pytest.raises(Invalid) as caught:
        parse_cid(text)
    assert caught.value.code == "cid_malformed"
    assert len(caught.value.message) < 200
