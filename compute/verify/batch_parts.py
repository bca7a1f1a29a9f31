"""Proves that a job of the chain is a settled part with a given model and given rows."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from compute.batch.api import RowTask, identify_batch
from compute.batch.encryption import PartCipher, encrypt_model
from compute.batch.parts import PartCodec, RowResult
from p2p_aios.codec.cid import matches
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.types.compute import JobKind
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import Address, Cid, Hash


class CheckEnded(Exception):
    """A difference after which nothing more can be compared."""


@dataclass(frozen=True, slots=True)
class ProvenPart:
    """What a worker has signed for a part."""

    name: str
    worker: str
    output: Cid
    codec: PartCodec | PartCipher
    is_audited: bool

    @property
    def origin(self) -> str:
        return f" ({self.name}, worker {self.worker})"

    def confirm(self, results: Sequence[RowResult]) -> bytes | None:
        """Make the output of these results. None unless it is the signed one."""
        blob = self.codec.encode_results(results)
        return blob if matches(self.output, blob) else None


class PartProver:
    """Asks the node for the parts of one batch, from a thread of Trio."""

    def __init__(self, client: Client, chain: Hash, task: RowTask, key: JobKey | None) -> None:
        """key: None for a public batch."""
        self._client, self._chain, self._spec, self._key = client, chain, task.spec, key
        self._ordered = encrypt_model(key, task.spec, task.blobs).spec if key else task.spec
        self._batches: set[Hash] = set()

    def prove(self, id: Hash, place: int, span: str, questions: Sequence[bytes]) -> ProvenPart:
        """Compare a job with these rows. place, span: for messages. Raises CheckEnded."""
        job, name = trio.from_thread.run(self._client.job, id), f"part {place}, job {id.hex()}"
        order, subject = job.specification, f"{span} ({name}): the job"
        if order.kind is not JobKind.BATCH or job.state is not JobStatus.SETTLED:
            raise CheckEnded(f"{subject} is no settled part of a batch")
        part = part_of(order)
        if (part.envelope is None) != (self._key is None):
            kind = "confidential" if part.envelope else "public"
            raise CheckEnded(f"{subject} is {kind}, but the record says otherwise")
        if part.spec != self._ordered:
            raise CheckEnded(f"{subject} has another model")
        self._batches.add(part.batch)
        if part.rows == len(questions):
            with suppress(Invalid):  # Other rows may not even fit into such a part.
                codec, rows = self._encode(part, job.submitter, questions)
                if matches(order.inputs[0], rows):
                    worker = format_address(require(job.worker, "it is settled"))
                    output = require(job.receipt, "it is settled").output
                    return ProvenPart(name, worker, output, codec, not (job.code or self._key))
        raise CheckEnded(f"{subject} had other rows than this input gives")

    def has_only_batch(self, rows_digest: bytes) -> bool:
        """Tell whether all proven parts belong to the batch of exactly these rows."""
        plain = identify_batch(self._chain, self._spec, rows_digest)
        return self._batches <= {self._key.identify(plain) if self._key else plain}

    def _encode(
        self, part: EnginePart, buyer: Address, questions: Sequence[bytes]
    ) -> tuple[PartCodec | PartCipher, bytes]:
        if self._key is None:
            codec = PartCodec(part)
            return codec, codec.encode_rows(questions)
        cipher = PartCipher(part, self._key.part_key(self._chain, buyer, part))
        return cipher, cipher.encrypt_rows(self._key, self._spec, questions)
