"""Derives the keys of confidential batches, each with HMAC-SHA256 from the one above it.

    job key ─┬─ the id of the batch
             ├─ model key ── a key for each blob of the model
             └─ secret of an order ── part key ─┬─ outer key
                                                └─ a key for each group of rows

The worker gets the secret of its order. Validators in a dispute get the outer key and one group's.
No key encrypts two texts, as `keys.encrypt` requires.
"""

import hmac
import secrets
from dataclasses import dataclass, field, replace
from typing import Final, Self

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import Invalid, require
from p2p_aios.storage.objects.keys import unwrap, wrap
from p2p_aios.types.confidential import SALT_BYTES, Envelope
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import Address, Cid, Hash, PublicKey

KEY_BYTES: Final = 32
_WRAPPING: Final = b"aios/confidential/v1/wrap"
"""Not that of a file's grant: a delegate opens any such grant, and passes its key on."""


@dataclass(frozen=True, slots=True)
class LayerKey:
    """The outer key of a part, or that of a group of its rows."""

    secret: bytes = field(repr=False)

    @property
    def commitment(self) -> bytes:
        """It stands before the ciphertext, which could otherwise be made to open under two keys."""
        return _derive(self.secret, b"commitment")

    @property
    def for_rows(self) -> bytes:
        return _derive(self.secret, b"rows")

    @property
    def for_results(self) -> bytes:
        return _derive(self.secret, b"results")


@dataclass(frozen=True, slots=True)
class PartKey:
    """What the buyer and the worker of one order share."""

    secret: bytes = field(repr=False)

    @property
    def outer(self) -> LayerKey:
        return LayerKey(_derive(self.secret, b"outer"))

    def group(self, number: int) -> LayerKey:
        """Derive the key of a group of rows, counted from 0."""
        return LayerKey(_derive(self.secret, b"group", number.to_bytes(4)))

    def disclose(self, job: Hash, group: int, validator: PublicKey) -> bytes:
        """Let a validator read one group of rows, and the model, in the dispute about this job."""
        return wrap(job + self.outer.secret + self.group(group).secret, validator, _WRAPPING)


@dataclass(frozen=True, slots=True)
class JobKey:
    """The buyer's secret for one batch."""

    secret: bytes = field(repr=False)

    @classmethod
    def generate(cls) -> Self:
        return cls(secrets.token_bytes(KEY_BYTES))

    @property
    def model_key(self) -> bytes:
        return _derive(self.secret, b"model")

    def identify(self, plain: Hash) -> Hash:
        """Turn a hash of the rows into one with which nobody else can test a guess."""
        return Hash(_derive(self.secret, b"batch", plain))

    def address(
        self, part: EnginePart, worker: Address, public_key: PublicKey, node: str, group_rows: int
    ) -> EnginePart:
        """Give a part an envelope with a new secret. Raises Invalid(`key_malformed`)."""
        if address_of(public_key) != worker:
            why = f"the node names a key for {format_address(worker)} that is not this worker's"
            raise Invalid("key_malformed", why)
        salt = secrets.token_bytes(SALT_BYTES)
        wrapped = wrap(_derive(self.secret, b"order", salt), public_key, _WRAPPING)
        return replace(part, envelope=Envelope(worker, salt, wrapped, node, group_rows))

    def part_key(self, chain: Hash, buyer: Address, part: EnginePart) -> PartKey:
        """Derive the key of a part from `address`. It depends on every field of the part."""
        return _bind(_derive(self.secret, b"order", envelope_of(part).salt), chain, buyer, part)


def envelope_of(part: EnginePart) -> Envelope:
    return require(part.envelope, "the part is confidential")


def unwrap_part_key(chain: Hash, buyer: Address, part: EnginePart, worker: KeyPair) -> PartKey:
    """Get the key of a part as its worker. Raises Invalid(`part_locked`)."""
    return _bind(_unwrap(envelope_of(part).secret, worker), chain, buyer, part)


def open_disclosure(job: Hash, wrapped: bytes, validator: KeyPair) -> bytes:
    """Get the outer key and then the group's, as a validator. Raises Invalid(`part_locked`)."""
    opened = _unwrap(wrapped, validator)
    if not opened.startswith(job):
        raise part_locked("its keys were disclosed for another job")
    return opened.removeprefix(job)


def blob_key(model_key: bytes, plain: Cid) -> bytes:
    """Derive the key for one blob of a model."""
    return _derive(model_key, b"blob", plain)


def part_locked(why: str) -> Invalid:
    return Invalid("part_locked", f"the confidential part does not open: {why}")


def _bind(secret: bytes, chain: Hash, buyer: Address, part: EnginePart) -> PartKey:
    """A copy of the order with any change gets other keys, so its worker never uses one twice."""
    return PartKey(_derive(secret, b"part", chain + buyer + schema.encode(part)))


def _unwrap(wrapped: bytes, reader: KeyPair) -> bytes:
    try:
        return unwrap(wrapped, reader, _WRAPPING)
    except Invalid:
        raise part_locked("its key is damaged, or for another account") from None


def _derive(secret: bytes, purpose: bytes, of: bytes = b"") -> bytes:
    return hmac.digest(secret, b"aios/confidential/v1/" + purpose + b"/" + of, "sha256")
