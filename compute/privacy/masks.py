"""The cryptography of a masked round (`p2p_aios.types.masking`), without input or output.

A member adds two kinds of mask to its values, modulo 2^32: one of its own, and one for each other
member, which this member subtracts. So the masks of the pairs cancel in the sum. Afterwards the
members reveal shares of one seed of each: that of its own mask if its values are in the sum, or
else that of the masks of its pairs. Its values stay hidden behind the other one.

Keys are X25519, derivations HKDF-SHA256, masks AES-256-CTR, and shares travel in AES-256-GCM. Each
derivation names the task and the round, and all secrets of a member follow from one new random
value for each round. So no key is ever used twice for different data.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import numpy as np
import numpy.typing as npt
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from compute.exact.quantize import Int32s
from compute.privacy.seed_shares import split_secret, to_element
from p2p_aios.types.masking import SEALED_BYTES, SEED_BYTES, MaskedMember, RoundKeys
from p2p_aios.units import Address

CHUNK_WORDS: Final = 1 << 15
"""So much of each mask is made at a time, so that it stays in the cache."""
_DOMAIN: Final = b"aios/masks/v1"
_NONCE: Final = bytes(12)
"""Each key encrypts one message."""

GroupKeys = Mapping[Address, RoundKeys]
"""The members of a group that have keys, in the order of the seats. The first holds share 1."""
_SignedMask = tuple[bytes, bool]
"""The key of a mask, and whether it is added."""


def round_context(task: bytes, round: int) -> bytes:
    return task + round.to_bytes(8, "big")


@dataclass(frozen=True, slots=True)
class GroupMember:
    """One contributor in one round. Each method gives the same answer to the same arguments."""

    context: bytes
    address: Address
    secret: bytes = field(repr=False)
    """32 random bytes. They must never serve another update."""

    @property
    def keys(self) -> RoundKeys:
        pair = (self._cipher_key(), _mask_key(self.context, self._seed(b"pairs")))
        return RoundKeys(*(key.public_key().public_bytes_raw() for key in pair))

    def share_seeds(self, group: GroupKeys, threshold: int) -> bytes:
        """`ShareSeeds.shares`."""
        key, shares = self._cipher_key(), self._shares(group, threshold)
        return b"".join(
            self._cipher(key, keys, self.address + other).encrypt(_NONCE, shares[other], None)
            for other, keys in group.items()
            if other != self.address
        )

    def mask(self, values: Int32s, group: GroupKeys, committed: Iterable[Address]) -> Int32s:
        """committed: the members that have shared their seeds."""
        key = _mask_key(self.context, self._seed(b"pairs"))
        masks = [
            pair_mask(self.context, key, self.address, other, group[other].mask)
            for other in committed
            if other != self.address
        ]
        own = _own_mask(self.context, self._seed(b"own"))
        return _add_masks(values.copy(), [(own, True), *masks])

    def reveal_shares(
        self,
        group: GroupKeys,
        threshold: int,
        posted: Mapping[Address, bytes],
        accepted: Collection[Address],
    ) -> bytes:
        """`UnmaskSum.shares`. posted: `share_seeds` of each that has committed, in seat order.

        A share that cannot be decrypted becomes zero. Its sender could spoil the sum anyway.
        """
        opened, found = self.open_shares(group, threshold, posted), []
        for sender in posted:
            both = opened.get(sender, bytes(2 * SEED_BYTES))
            found.append(both[:SEED_BYTES] if sender in accepted else both[SEED_BYTES:])
        return b"".join(found)

    def open_shares(
        self, group: GroupKeys, threshold: int, posted: Mapping[Address, bytes]
    ) -> dict[Address, bytes]:
        """Its shares of both seeds, of each sender that has made them for it in this round."""
        key, opened = self._cipher_key(), {}
        for sender, sealed in posted.items():
            if sender == self.address:
                opened[sender] = self._shares(group, threshold)[sender]
                continue
            at = SEALED_BYTES * [each for each in group if each != sender].index(self.address)
            cipher = self._cipher(key, group[sender], sender + self.address)
            with suppress(InvalidTag):
                opened[sender] = cipher.decrypt(_NONCE, sealed[at : at + SEALED_BYTES], None)
        return opened

    def _shares(self, group: GroupKeys, threshold: int) -> dict[Address, bytes]:
        """For each member: its share of the own seed, and then that of the seed of the pairs."""
        holders = range(1, len(group) + 1)
        own, pairs = (
            split_secret(
                self._seed(name),
                [self._seed(name + bytes([number])) for number in range(1, threshold)],
                holders,
            )
            for name in (b"own", b"pairs")
        )
        return {member: a + b for member, a, b in zip(group, own, pairs, strict=True)}

    def _seed(self, name: bytes) -> bytes:
        return to_element(derive_key(self.secret, self.context, b"seed " + name))

    def _cipher_key(self) -> X25519PrivateKey:
        return X25519PrivateKey.from_private_bytes(derive_key(self.secret, self.context, b"cipher"))

    def _cipher(self, key: X25519PrivateKey, other: RoundKeys, way: bytes) -> AESGCM:
        """way: the sender, and then the receiver."""
        return AESGCM(derive_key(agree_secret(key, other.cipher), self.context, b"shares " + way))


def unmask_sum(context: bytes, group: Sequence[MaskedMember], masked: Iterable[Int32s]) -> Int32s:
    """The sum of the values modulo 2^32. masked: those of the members that have an update."""
    following = iter(masked)
    total = next(following).copy()
    for values in following:
        total += values
    stayed = [member for member in group if member.update is not None]
    masks = [(_own_mask(context, member.seed), False) for member in stayed]
    for gone in group:
        if gone.update is None:
            # What it would have added cancels what the others have added.
            key = _mask_key(context, gone.seed)
            masks += (pair_mask(context, key, gone.worker, m.worker, m.mask_key) for m in stayed)
    return _add_masks(total, masks)


def derive_key(secret: bytes, context: bytes, purpose: bytes) -> bytes:
    return HKDF(SHA256(), 32, context, _DOMAIN + purpose).derive(secret)


def _mask_key(context: bytes, seed: bytes) -> X25519PrivateKey:
    return X25519PrivateKey.from_private_bytes(derive_key(seed, context, b"mask key"))


def _own_mask(context: bytes, seed: bytes) -> bytes:
    return derive_key(seed, context, b"own mask")


def pair_mask(
    context: bytes, key: X25519PrivateKey, own: Address, other: Address, other_key: bytes
) -> _SignedMask:
    pair = min(own, other) + max(own, other)
    return derive_key(agree_secret(key, other_key), context, b"pair mask " + pair), own < other


def agree_secret(key: X25519PrivateKey, other: bytes) -> bytes:
    """A key of low order gives a secret that everybody knows. Its owner could as well publish the
    secret, so that is no reason to drop out and lose a bond."""
    try:
        return key.exchange(X25519PublicKey.from_public_bytes(other))
    except ValueError:
        return bytes(32)


def mask_stream(key: bytes) -> CipherContext:
    """It turns zeros into the mask."""
    return Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor()


def _add_masks(values: Int32s, masks: Sequence[_SignedMask]) -> Int32s:
    """In place. Integers of numpy wrap around."""
    streams = [(mask_stream(key), is_added) for key, is_added in masks]
    zeros, room = memoryview(bytes(4 * CHUNK_WORDS)), bytearray(4 * CHUNK_WORDS + 16)
    words: npt.NDArray[np.int32] = np.frombuffer(room, "<i4")
    for start in range(0, len(values), CHUNK_WORDS):
        part = values[start : start + CHUNK_WORDS]
        for stream, is_added in streams:
            stream.update_into(zeros[: 4 * len(part)], room)
            (np.add if is_added else np.subtract)(part, words[: len(part)], out=part)
    return values
