"""A damaged key is refused in our own words: nothing that is told holds a piece of it."""

import base64
from collections.abc import Iterator

import pytest
from ecdsa import SigningKey, der
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.crypto import pkcs8
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import Keystore
from p2p_aios.errors import Invalid
from tests.secrecy import everything_told, leak_in, spellings_of_key, spellings_of_text

KEY = KeyPair.from_secret(bytes.fromhex("c1a5") * 15 + b"\x17\x2b")
PASSPHRASE = "correct horse battery staple"
SPELLINGS = [*spellings_of_key(KEY), *spellings_of_text(PASSPHRASE)]
PLAIN = pkcs8.encode_pem(KEY)
INSIDE = der.unpem(PLAIN)


def encrypted() -> bytes:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pkcs8, "PBKDF2_ROUNDS", 1)
        return pkcs8.encrypt_pem(KEY, PASSPHRASE)


ENCRYPTED = encrypted()


def reworked(pem: bytes) -> Iterator[bytes]:
    """What people and programs make of a key file."""
    text = pem.decode()
    lines = text.splitlines()
    yield pem + pem
    yield text.encode("utf-16")
    yield text.encode("utf-16-le")
    yield b"\xef\xbb\xbf" + pem
    yield "".join(lines[1:-1]).encode()
    yield base64.b64decode("".join(lines[1:-1]))
    yield base64.b64encode(pem)
    yield text.replace("PRIVATE KEY", "EC PRIVATE KEY").encode()
    yield text.replace("PRIVATE KEY", "PUBLIC KEY").encode()
    yield text.replace("PRIVATE KEY", "NOBODY KNOWS").encode()
    yield ("Bag Attributes\n    localKeyID: 59 D6\n" + text).encode()
    yield text.replace("\n", "\\n").encode()
    yield text.replace("\n", " ").encode()
    yield "\n".join(lines[:1] + lines[2:]).encode()
    yield "\n".join([*lines[:2], "%", *lines[2:]]).encode()
    yield from (KEY.secret, KEY.secret.hex().encode(), repr(KEY.secret).encode())
    yield pem[:-1] + b"\x00" + pem
    yield bytes(der.topem(INSIDE + INSIDE, "PRIVATE KEY"))
    yield bytes(der.topem(INSIDE[:-3], "PRIVATE KEY"))


def refusal_of(pem: bytes) -> str:
    """What is told of a file that is not the key any more; empty where it still is."""
    try:
        assert Keystore(pem).open(PASSPHRASE) == KEY
    except Invalid as fault:
        return everything_told(fault)
    return ""


@pytest.mark.parametrize("pem", [PLAIN, ENCRYPTED], ids=["plain", "encrypted"])
def test_no_rework_tells_the_key(pem: bytes) -> None:
    told = [refusal_of(each) for each in reworked(pem)]
    assert sum(map(bool, told)) > 15
    assert [run for each in told if (run := leak_in(each, SPELLINGS))] == []


@given(st.sampled_from([PLAIN, ENCRYPTED]), st.data())
def test_no_damage_tells_the_key(pem: bytes, data: st.DataObject) -> None:
    """Cuts, flipped bits and pieces given twice, of the text and of what is inside."""
    is_inside = data.draw(st.booleans())
    damaged = bytearray(der.unpem(pem) if is_inside else pem)
    for _ in range(data.draw(st.integers(1, 3))):
        start = data.draw(st.integers(0, len(damaged) - 1))
        end = data.draw(st.integers(start, len(damaged)))
        match data.draw(st.sampled_from(["cut", "flip", "repeat"])):
            case "cut" if end - start < len(damaged):
                del damaged[start:end]
            case "repeat":
                damaged[start:start] = damaged[start:end]
            case _:
                damaged[start] ^= 1 << data.draw(st.integers(0, 7))
    name = "ENCRYPTED PRIVATE KEY" if pem is ENCRYPTED else "PRIVATE KEY"
    told = refusal_of(der.topem(bytes(damaged), name) if is_inside else bytes(damaged))
    assert leak_in(told, SPELLINGS) is None


def test_the_search_for_leaks_finds_them() -> None:
    """What the libraries said of a key that stands twice in its file."""
    with pytest.raises(der.UnexpectedDER) as caught:
        SigningKey.from_der(INSIDE + INSIDE)
    assert leak_in(str(caught.value), SPELLINGS)
    for told in (str(int.from_bytes(KEY.secret, "big")), f"{KEY.secret!r}", PLAIN.decode()):
        assert leak_in(f"bad: {told}", SPELLINGS)
    assert leak_in("a harmless sentence", SPELLINGS) is None
