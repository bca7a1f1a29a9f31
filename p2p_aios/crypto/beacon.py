"""The beacon chain of a validator: repeated sha256 of a secret, revealed backwards.

    x_0 = sha256("aios/beacon-chain/v1" || seed),  x_{i+1} = sha256(x_i),  anchor = x_length

The validator registers the anchor. Each block that it proposes reveals the preimage of the element
that was revealed before. So the values are fixed long before anyone knows which block will reveal
them. Calculating 2^20 elements takes about half a second. Only one element in 1,024 is stored,
which takes 32 KiB.
"""

import hashlib
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.units import Hash

STRIDE: Final = 1024
"""Elements between two checkpoints. This is also the largest number of hashes for a reveal."""
STRIDES_KEPT_MAX: Final = 16
LENGTH_MAX: Final = 1 << 24
SEED_BYTES_MIN: Final = 16


@dataclass(frozen=True, slots=True)
class BeaconChain:
    """A chain with checkpoints."""

    anchor: Hash
    length: int
    """Number of reveals."""
    checkpoints: tuple[bytes, ...] = field(repr=False)
    """x_0, x_STRIDE, x_2·STRIDE, … below the anchor; secret."""

    def reveal(self, number: int) -> Hash:
        """The reveal after `number` earlier ones. Its sha256 is the previous one, or the anchor.

        Raises Unavailable(`beacon_exhausted`) if all reveals are used.
        """
        if not 0 <= number < self.length:
            raise Unavailable(
                "beacon_exhausted",
                f"all {self.length} reveals are used; register a new beacon anchor",
            )
        index = self.length - 1 - number
        return Hash(_stride(self.checkpoints[index // STRIDE])[index % STRIDE])


def beacon_seed(validator_secret: bytes, network: str, generation: int = 0) -> bytes:
    """The secret of a beacon chain. It follows from the validator's key and the network's name.

    Generation 0 is the chain in the genesis or at registration. Each later generation replaces the
    previous one. The network's name is included so that a validator can use one key on two
    networks: anybody can calculate the rest of a chain from one of its elements.
    """
    number = generation.to_bytes(8, "big")
    return hashlib.sha256(b"aios/beacon/v1" + validator_secret + number + network.encode()).digest()


def beacon_chain(secret_seed: bytes, length: int) -> BeaconChain:
    """The chain with `length` reveals that starts from `secret_seed`.

    Raises Invalid: `beacon_length_invalid`, `beacon_seed_short`.
    """
    if not 1 <= length <= LENGTH_MAX:
        raise Invalid("beacon_length_invalid", f"a chain has 1..{LENGTH_MAX} reveals, not {length}")
    if len(secret_seed) < SEED_BYTES_MIN:
        raise Invalid("beacon_seed_short", f"the secret needs at least {SEED_BYTES_MIN} bytes")
    element = hashlib.sha256(b"aios/beacon-chain/v1" + secret_seed).digest()
    checkpoints = [element]
    strides, rest = divmod(length, STRIDE)
    for _ in range(strides):
        element = _iterate(element, STRIDE)
        checkpoints.append(element)
    return BeaconChain(Hash(_iterate(element, rest)), length, tuple(checkpoints))


@lru_cache(maxsize=STRIDES_KEPT_MAX)
def _stride(checkpoint: bytes) -> tuple[bytes, ...]:
    """The elements from a checkpoint to the next one. Consecutive reveals need the same ones."""
    elements = [checkpoint]
    while len(elements) < STRIDE:
        elements.append(hashlib.sha256(elements[-1]).digest())
    return tuple(elements)


def _iterate(element: bytes, times: int) -> bytes:
    sha256 = hashlib.sha256
    for _ in range(times):
        element = sha256(element).digest()
    return element
