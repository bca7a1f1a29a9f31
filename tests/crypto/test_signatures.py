"""Generated signatures, judged by us, by `ecdsa` (plain Python) and by `cryptography` (OpenSSL).

A signer almost never meets an edge of the arithmetic. So most cases are made backwards: they choose
r, s and the digest z, and calculate the public key for which the signature is valid,
Q = (s R - z G) / r (SEC 1, section 4.1.6).
"""

from collections.abc import Iterator
from itertools import count, islice, product
from random import Random
from typing import NamedTuple

import ecdsa
import pytest
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed, encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256
from ecdsa.ellipticcurve import PointJacobi

from p2p_aios.crypto.keys import KeyPair, is_high_s, is_signed

CURVE = ecdsa.SECP256k1
G, N, P = CURVE.generator, int(CURVE.order), int(CURVE.curve.p())
HALF = N // 2
SEEDS = range(8)
LOW_EDGES = (1, 2, 0x7F, 0x80, 0xFF, 0x100, 2**128, 2**247, 2**248 - 1, 2**248, HALF - 1, HALF)
"""Values of s. Among them are those at which the DER form gets longer, or needs a leading zero."""
DIGEST_EDGES = (0, 1, N - 1, N, N + 1, 2**256 - 1)


class Case(NamedTuple):
    public_key: bytes
    z: int
    r: int
    s: int

    @property
    def digest(self):
        return self.z.to_bytes(32)

    @property
    def signature(self):
        return self.r.to_bytes(32) + self.s.to_bytes(32)


def ecdsa_accepts(case):
    try:
        key = ecdsa.VerifyingKey.from_string(case.public_key, CURVE)
        return key.verify_digest(case.signature, case.digest)
    except ecdsa.BadSignatureError, ecdsa.MalformedPointError:
        return False


def openssl_accepts(case):
    try:
        key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), case.public_key)
        der = encode_dss_signature(case.r, case.s)
        key.verify(der, case.digest, ec.ECDSA(Prehashed(SHA256())))
    except InvalidSignature, ValueError:
        return False
    return True


def we_accept(case):
    return is_signed(case.public_key, case.digest, case.signature)


def verdicts(case):
    return we_accept(case), ecdsa_accepts(case), openssl_accepts(case)


VALID, REFUSED, REFUSED_ONLY_BY_US = (True, True, True), (False, False, False), (False, True, True)


def is_on_curve(x):
    return pow(x**3 + 7, (P - 1) // 2, P) == 1


def coordinates(start, step=1):
    """The x of all points of the curve, from `start` on."""
    return (x for x in count(start, step) if is_on_curve(x))


def point_at(x):
    return PointJacobi.from_bytes(CURVE.curve, b"\x02" + x.to_bytes(32), order=N)


def recovered(x, s, z):
    """The valid signature with this s whose point R has this x."""
    r = x % N
    public = (point_at(x) * s + G * (-z % N)) * pow(r, -1, N)
    return Case(public.to_bytes("compressed"), z, r, s)


def forged(point, random):
    """A valid signature by the public key `point`. It needs no secret, as it chooses the digest."""
    u, v = random.randrange(1, N), random.randrange(1, N)
    r = int((G * u + point * v).x()) % N
    s = r * pow(v, -1, N) % N
    return Case(point.to_bytes("compressed"), u * s % N, r, min(s, N - s))


def signed(random):
    key, digest = KeyPair.from_secret(random.randrange(1, N).to_bytes(32)), random.randbytes(32)
    signature = key.sign_digest(digest)
    return Case(key.public_key, *map(int.from_bytes, (digest, signature[:32], signature[32:])))


def edge_cases() -> Iterator[Case]:
    random = Random(0)
    starts = ((1, 1), (0x80, 1), (2**248, -1), (2**255, 1), (N - 1, -1), (N + 1, 1), (P - 1, -1))
    edges = [next(coordinates(start, step)) for start, step in starts]
    for x, s in product(edges, LOW_EDGES):
        yield recovered(x, s, random.getrandbits(256))
    for x, z in product(edges, DIGEST_EDGES):
        yield recovered(x, random.randrange(1, HALF), z)
    for x in edges:
        yield forged(point_at(x), random)
        yield forged(point_at(x) * (N - 1), random)


@pytest.mark.parametrize("seed", SEEDS)
def test_all_accept_our_signature_and_none_a_changed_one(seed):
    random = Random(seed)
    case, other = signed(random), signed(random)
    assert verdicts(case) == VALID
    bit = 1 << random.randrange(255)
    for changed in (
        case._replace(z=case.z ^ bit),
        case._replace(r=case.r ^ bit),
        case._replace(s=case.s ^ bit),
        case._replace(r=N - case.r),
        case._replace(r=case.s, s=case.r),
        case._replace(r=other.r, s=other.s),
        case._replace(public_key=other.public_key),
        case._replace(public_key=bytes([case.public_key[0] ^ 1]) + case.public_key[1:]),
    ):
        assert verdicts(changed) == REFUSED, changed


def test_edges_of_r_s_digest_and_key_are_valid_and_their_high_s_is_not():
    cases = list(edge_cases())
    assert len(set(cases)) == 140
    for case in cases:
        high = case._replace(s=N - case.s)
        assert verdicts(case) == VALID, case
        assert verdicts(high) == REFUSED_ONLY_BY_US, high
        assert (is_high_s(case.signature), is_high_s(high.signature)) == (False, True), case


@pytest.mark.parametrize("x", [next(coordinates(1)), next(coordinates(N + 1))])
def test_r_and_s_are_not_reduced(x):
    """Small r and s still fit in 32 bytes when the order is added to them."""
    case = recovered(x, s=5, z=77)
    assert verdicts(case) == VALID
    outside = (0, N, P, 2**256 - 1)
    for r, s in product((case.r, case.r + N, *outside), (case.s, case.s + N, *outside)):
        if (r, s) != (case.r, case.s):
            assert verdicts(case._replace(r=r, s=s)) == REFUSED, (r, s)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_verifier_that_adds_equal_or_opposite_points(seed):
    """It calculates (z G + r Q) / s. With Q = z G / r it must double; with -Q it gets no point."""
    random = Random(seed)
    nonce, z = random.randrange(1, N), random.randrange(1, N)
    r, s = int((G * nonce).x()) % N, 2 * z * pow(nonce, -1, N) % N
    public = G * (z * pow(r, -1, N))
    case = Case(public.to_bytes("compressed"), z, r, min(s, N - s))
    assert verdicts(case) == VALID
    opposite = case._replace(public_key=(public * (N - 1)).to_bytes("compressed"))
    # Not `ecdsa`: it raises a TypeError at the point at infinity.
    assert (we_accept(opposite), openssl_accepts(opposite)) == (False, False)


def test_a_key_has_one_encoding():
    """Another one would give the same key a second address."""
    x = next(coordinates(1))
    point = point_at(x)
    case = forged(point, Random(0))
    assert verdicts(case) == VALID
    for prefix in set(range(256)) - {2}:
        changed = case._replace(public_key=bytes([prefix]) + x.to_bytes(32))
        assert verdicts(changed) == REFUSED, prefix
    off_curve = islice((x for x in count() if not is_on_curve(x)), 8)
    for no_x in (*off_curve, P, 2**256 - 1):
        assert verdicts(case._replace(public_key=b"\x02" + no_x.to_bytes(32))) == REFUSED, no_x
    unreduced = case._replace(public_key=b"\x02" + (x + P).to_bytes(32))
    assert (we_accept(unreduced), openssl_accepts(unreduced)) == (False, False)
    assert verdicts(case._replace(public_key=point.to_bytes("uncompressed"))) == REFUSED_ONLY_BY_US
