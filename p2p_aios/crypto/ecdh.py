"""Diffie-Hellman on secp256k1, in a time that does not depend on the secret key.

Of libsecp256k1's multiplications of a stranger's point, only `secp256k1_ecdh` is meant for secrets.
coincurve's `PrivateKey.ecdh` calls it, but gives only a hash of the point, and keys are derived
from the point itself. So this module calls it with a "hash function" that copies the coordinates.
"""

from functools import cache
from typing import Any, Final

import coincurve
from coincurve._libsecp256k1 import ffi, lib

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import invariant
from p2p_aios.units import PublicKey

_COORDINATE_BYTES: Final = 32


def shared_point(own: KeyPair, other: PublicKey) -> bytes:
    """Multiply a public key by a secret one, and compress the point.

    Raises ValueError if `other` is no point of the curve.
    """
    point, product = coincurve.PublicKey(other), ffi.new("unsigned char[]", 2 * _COORDINATE_BYTES)
    is_done = lib.secp256k1_ecdh(
        point.context.ctx, product, point.public_key, own.secret, _make_copier(), ffi.NULL
    )
    invariant(is_done == 1, "the secret of a key pair is valid")
    both = bytes(ffi.buffer(product))
    return bytes((2 + (both[-1] & 1),)) + both[:_COORDINATE_BYTES]


@cache
def _make_copier() -> Any:
    """A callback needs executable memory, so only a program that agrees on a key makes one."""

    def copy(output: Any, x: Any, y: Any, _data: Any) -> int:
        ffi.memmove(output, x, _COORDINATE_BYTES)
        ffi.memmove(output + _COORDINATE_BYTES, y, _COORDINATE_BYTES)
        return 1

    return ffi.callback("secp256k1_ecdh_hash_function", copy)
