"""What an actor does with the rows of a part.

Ray puts large arguments and results into its object store, which overflows to disk. So those of a
confidential part travel encrypted. Their key is small, and goes with the call itself.
"""

import pickle
import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from compute.batch.concealing import concealing
from compute.batch.parts import RowResult
from p2p_aios.storage.objects.keys import decrypt_for_readers, encrypt_for_readers
from p2p_aios.storage.objects.part_keys import KEY_BYTES
from p2p_aios.types.confidential import SALT_BYTES
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import AllowedBases


@dataclass(slots=True)
class ModelWork:
    """Answers rows in an actor. Only that imports the models."""

    spec: EngineSpec
    blobs: tuple[bytes, ...] = field(compare=False)
    allowed: AllowedBases
    draft: str | None = None
    checked_rows: int = field(default=0, compare=False)

    def __call__(self, rows: Sequence[bytes], part_rows: int) -> Sequence[RowResult]:
        """Answer some rows of a part. Without any, it only loads the model."""
        from compute.batch.calculating import answer_rows, check_rows

        if part_rows > self.checked_rows:
            check_rows(self.spec, self.blobs, part_rows, self.allowed)
            self.checked_rows = part_rows
        return answer_rows(self.spec, self.blobs, rows, self.allowed, self.draft)


class ActorKey:
    """Encrypts the values of one part on their way to and from actors. The buyer never has it."""

    def __init__(self) -> None:
        self._secret = secrets.token_bytes(KEY_BYTES)

    def encrypt(self, value: object) -> bytes:
        salt = secrets.token_bytes(SALT_BYTES)
        return salt + encrypt_for_readers(self._secret, salt, pickle.dumps(value))

    def decrypt(self, blob: bytes) -> Any:
        return pickle.loads(decrypt_for_readers(self._secret, blob[:SALT_BYTES], blob[SALT_BYTES:]))


@dataclass(slots=True)
class EncryptedWork:
    """The `ModelWork` of a confidential part."""

    spec: EngineSpec
    """The true one. That of the order could stand for two models, and a warm actor mix them up."""
    work: ModelWork | bytes = field(compare=False, repr=False)
    """Encrypted until its first call."""

    def __call__(self, rows: bytes, part_rows: int, key: ActorKey) -> bytes:
        with concealing():
            work = self.work = key.decrypt(self.work) if isinstance(self.work, bytes) else self.work
            return key.encrypt(work(key.decrypt(rows), part_rows))
