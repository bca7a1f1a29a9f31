"""Types of bitcoin scripts, and a key for the address of each script.

Two scripts have the same key if the same address owns them. The key is the first 128 bits of the
hash or public key in the script, mixed with its type. To find another script with the same key,
somebody would have to try about 2^100 scripts. Scripts without an address are hashed.

Pay-to-public-key (P2PK) counts as the P2PKH address of its key.

Bitcoin Core compresses scripts (compressor.cpp). A VARINT tells the form: 0 and 1 stand for P2PKH
and P2SH, 2 to 5 for P2PK. Larger ones are the length of the script plus 6.
"""

import hashlib
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

import numpy as np
from coincurve import PublicKey
from Crypto.Hash import RIPEMD160
from numpy.typing import NDArray

from p2p_aios.bitcoin.integers import Data, Ints, Words, read_compact
from p2p_aios.bitcoin.walking import FAR
from p2p_aios.errors import Invalid


class ScriptType(IntEnum):
    """Type of a script, by the name that people use."""

    OTHER = 0
    """Without an address, such as bare multisig."""
    P2PK = 1
    P2PKH = 2
    P2SH = 3
    P2WPKH = 4
    P2WSH = 5
    P2TR = 6


SCRIPT_BYTES_MAX: Final = 10_000
"""Bitcoin Core stores no coin with a longer script, because nobody can spend it."""
RAW_FORM: Final = -1
"""Form of a script that is stored as it is."""
_COMPRESSED_BYTES: Final = np.array([20, 20, 32, 32, 32, 32, *range(122)])
"""Length of what is stored of a script, by its form. For longer ones it is the form - 6."""
_SPECIAL_FORMS: Final = 6
_TYPE_MIX: Final = np.uint64(0x9E3779B97F4A7C15)


@dataclass(frozen=True, slots=True)
class Scripts:
    """Where scripts are. All arrays have the shape (n,)."""

    at: Ints
    length: Ints
    """In bytes."""
    form: Ints
    """`RAW_FORM`, or 0 to 5."""

    def select(self, places: Ints) -> "Scripts":
        return Scripts(self.at[places], self.length[places], self.form[places])


@dataclass(frozen=True, slots=True)
class Owners:
    """Types and address keys of scripts. All arrays have the shape (n,)."""

    types: NDArray[np.uint8]
    low: Words
    """First half of the key."""
    high: Words


def skip_compressed(data: Data, at: Ints) -> Ints:
    """Position behind each compressed script, or `FAR` if it is impossible."""
    form = data.octets[at]
    if not (is_long := form > 0x7F).any():
        ends: Ints = at + 1 + _COMPRESSED_BYTES[form]
        return ends
    after: Ints = at + 1 + _COMPRESSED_BYTES[np.where(is_long, 0, form)]
    longer = at[is_long]
    end = longer + 2 + _long_form(data, longer) - _SPECIAL_FORMS
    after[is_long] = np.where(end - longer > SCRIPT_BYTES_MAX + 2, FAR, end)
    return after


def _long_form(data: Data, at: Ints) -> Ints:
    """A form of two bytes. Longer ones are impossible, and give a form that is too large."""
    first, second = data.octets[at].astype(np.int64), data.octets[at + 1].astype(np.int64)
    return np.where(second > 0x7F, FAR, ((first & 0x7F) + 1) << 7 | second)


def skip_raw(data: Data, at: Ints) -> Ints:
    """Position behind each script that is stored as it is, after its length."""
    length, width = read_compact(data, at)
    return np.where(length > SCRIPT_BYTES_MAX, FAR, at + width + length)


def find_compressed(data: Data, at: Ints) -> Scripts:
    """The compressed scripts at some positions, which `skip_compressed` has accepted."""
    form = data.octets[at].astype(np.int64)
    is_long = form > 0x7F
    form[is_long] = _long_form(data, at[is_long])
    is_special = form < _SPECIAL_FORMS
    length = np.where(is_special, _COMPRESSED_BYTES[form * is_special], form - _SPECIAL_FORMS)
    return Scripts(at + 1 + is_long, length, np.where(is_special, form, RAW_FORM))


def find_raw(data: Data, at: Ints) -> Scripts:
    """The scripts at some positions that are stored as they are, after their length."""
    length, width = read_compact(data, at)
    return Scripts(at + width, length, np.full_like(at, RAW_FORM))


def read_owners(data: Data, scripts: Scripts) -> Owners:
    """Type and key of each script. Raises Invalid(`bitcoin_data_damaged`)."""
    types, program = _classify(data, scripts)
    low, high = data.words[program], data.words[program + 8]
    hashed = np.flatnonzero(types <= ScriptType.P2PK)
    digests = [
        _digest(data.cut(at, length), form, is_key)
        for at, length, form, is_key in zip(
            *(part[hashed].tolist() for part in (scripts.at, scripts.length, scripts.form, types)),
            strict=True,
        )
    ]
    low[hashed], high[hashed] = np.frombuffer(b"".join(digests), "<u8").reshape(-1, 2).T
    owners = np.where(types == ScriptType.P2PK, ScriptType.P2PKH, types).astype(np.uint64)
    return Owners(types, low, high ^ owners * _TYPE_MIX)


def _classify(data: Data, scripts: Scripts) -> tuple[NDArray[np.uint8], Ints]:
    """Type of each script, and where its hash or key begins."""
    at, length, form = scripts.at, scripts.length, scripts.form
    types = _FORM_TYPES[form]
    begins = at.copy()
    raw = np.flatnonzero(form == RAW_FORM)
    at, length = at[raw], length[raw]
    for kind, size, skipped, first, last in _TEMPLATES:
        match = np.flatnonzero(length == size)
        head = data.words[at[match]] & np.uint64((1 << 8 * len(first)) - 1)
        match = match[head == int.from_bytes(first, "little")]
        for back, octet in enumerate(reversed(last), 1):
            match = match[data.octets[at[match] + size - back] == octet]
        types[raw[match]] = kind
        begins[raw[match]] += skipped
    return types, begins


_FORM_TYPES: Final = np.array([2, 3, 1, 1, 1, 1, 0], np.uint8)
"""Type of each special form. `RAW_FORM` is the last one."""
_TEMPLATES: Final = (
    (ScriptType.P2WPKH, 22, 2, b"\x00\x14", b""),
    (ScriptType.P2WSH, 34, 2, b"\x00\x20", b""),
    (ScriptType.P2TR, 34, 2, b"\x51\x20", b""),
    (ScriptType.P2PKH, 25, 3, b"\x76\xa9\x14", b"\x88\xac"),
    (ScriptType.P2SH, 23, 2, b"\xa9\x14", b"\x87"),
    *((ScriptType.P2PK, 35, 0, bytes([33, first]), b"\xac") for first in (2, 3)),
    *((ScriptType.P2PK, 67, 0, bytes([65, first]), b"\xac") for first in (4, 6, 7)),
)
"""Type, length, where the hash or key begins, first and last bytes of the script."""


def _digest(stored: bytes, form: int, is_key: bool) -> bytes:
    """First 16 bytes of the hash of a public key, as in P2PKH, or of a script without address."""
    if not is_key:
        return hashlib.sha256(stored).digest()[:16]
    key = stored[1:-1] if form == RAW_FORM else _whole_key(form, stored)
    return bytes(RIPEMD160.new(hashlib.sha256(key).digest()).digest()[:16])


def _whole_key(form: int, half: bytes) -> bytes:
    """The public key of a compressed P2PK script. half: its x coordinate.

    Forms 4 and 5 are keys that have 65 bytes in the script.
    """
    if form < 4:
        return bytes([form]) + half
    try:
        return bytes(PublicKey(bytes([form - 2]) + half).format(compressed=False))
    except ValueError:
        pass
    raise Invalid("bitcoin_data_damaged", "bitcoin data contains an impossible public key")
