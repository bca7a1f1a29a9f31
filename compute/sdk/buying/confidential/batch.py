"""A confidential batch: its limits, its readers, and the rows and results of its parts."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Final

import trio

from compute.batch.api import RowResult, RowTask, TableTask, answer_own
from compute.batch.encryption import (
    PADDED_TO,
    EncryptedModel,
    PartCipher,
    ResultsUnreadable,
    encrypt_model,
)
from compute.batch.parts import PartCodec
from compute.sdk.buying.confidential.checking import check_copies
from compute.sdk.buying.confidential.parts import EncryptedParts, Outputs
from compute.sdk.buying.confidential.secrecy import name_readers, require_job_key
from compute.sdk.buying.confidential.terms import (
    OR_PUBLIC,
    PROGRAM_BYTES,
    CheckEffort,
    ConfidentialQuote,
)
from compute.sdk.buying.core.draw import share_sample
from compute.sdk.buying.core.messages import Check, Checked
from compute.sdk.buying.core.results import count_unordered, list_unordered
from compute.sdk.buying.driver import Driver, load_buyer
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.limits import LimitForecast, check_size
from compute.sdk.buying.outcomes import name_public
from compute.sdk.buying.pacing import describe_bytes
from compute.sdk.buying.parts import UPLOADING, describe_work
from compute.sdk.buying.prices import BatchTerms, JobTariff
from compute.sdk.buying.rows import RowSpool
from p2p_aios.errors import Invalid
from p2p_aios.progress import OnStep, quietly
from p2p_aios.sdk.client import Client
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.confidential import GROUP_ROWS_MAX
from p2p_aios.types.transit import HELD_BYTES_MAX
from p2p_aios.units import ZERO_HASH, Address, Hash

GROUP_MS: Final = 4
"""The work in a group of cheap rows. Its keys then cost a few hundredths of that."""
GROUP_BYTES: Final = 56
"""What encryption adds to each group."""


@dataclass
class ConfidentialBatch:
    """One run of a confidential batch: its driver, what its quote needs, and its `Contents`."""

    client: Client
    tariff: JobTariff
    task: RowTask
    journal: PartJournal
    terms: BatchTerms
    tell: Callable[[str], None]
    spool: RowSpool
    on_step: OnStep = quietly
    """Is told how far the upload of a model has come."""

    def __post_init__(self) -> None:
        client, task, journal = self.client, self.task, self.journal
        work = describe_work(task, journal, self.tariff, has_columns=self.spool.has_columns)
        self.buyer = buyer = load_buyer(journal, work, self.terms, self.tariff)
        on_upload = partial(self.on_step, UPLOADING) if task.spec.brought_mib else None
        self._parts = EncryptedParts(client, journal, buyer, self, on_upload)
        self.driver = Driver(client, journal, buyer, self._parts, lambda it: self.tell(it.text))

    async def check_limits(self, _account: Address, warn: Callable[[str], None]) -> LimitForecast:
        """Hold the unordered parts against the limits of the node and of this machine.

        Raises Invalid(`job_too_large`), Unavailable(`disk_full`).
        """
        parts, spool = self.journal.parts, self.spool
        copies = {n: count for n in range(len(parts)) if (count := count_unordered(self.buyer, n))}
        if not copies:
            return LimitForecast()
        model = sum(map(len, self.model.blobs))
        check_size(self.journal, spool, copies, self.model.spec, self.model.blobs, warn)
        most = HELD_BYTES_MAX - self.buyer.copies * PART_BYTES_MAX
        if model > most and not self.model.spec.brought_mib:
            why = f"nodes pass on a model of at most {describe_bytes(most)}; use --local"
            raise Invalid("job_too_large", f"{why}; {OR_PUBLIC}")
        rows = sum(count * parts[number].rows for number, count in copies.items())
        row_bytes = spool.sent_bytes(spool.has_columns) / spool.count
        row_bytes += GROUP_BYTES / self.group_rows
        await self._parts.require_room(int(rows * row_bytes) // sum(copies.values()))
        return LimitForecast(model + math.ceil(rows * row_bytes) + PADDED_TO * sum(copies.values()))

    def describe_secrecy(self) -> ConfidentialQuote:
        """Say what a quote adds for a confidential batch."""
        choices, checked = self.buyer.choices, sum(self.sample_rows)
        return ConfidentialQuote(
            self.group_rows, checked, choices.copies, choices.may_dispute, choices.workers
        )

    def estimate_check(self, numbers: Sequence[int]) -> CheckEffort:
        """Estimate what it takes to repeat the sample of these parts."""
        parts, sample = self.journal.parts, self.sample_rows
        work_ms = sum(parts[n].work_ms * sample[n] / parts[n].rows for n in numbers)
        # A model that travels is held in plain, encrypted and loaded.
        model_bytes = self.task.base_bytes + 3 * sum(map(len, self.task.blobs))
        return CheckEffort(work_ms / 1000, PROGRAM_BYTES + model_bytes)

    def describe_readers(self, *, is_private: bool) -> tuple[str, ...]:
        """Say who can read what. is_private: whether only members can read the network."""
        choices = self.buyer.choices
        weights = ", and the model with its weights" if self.task.blobs else ""
        workers = "Each of the two workers" if choices.twice else "The worker"
        everybody = name_public(is_private=is_private)
        who = name_readers(choices, is_private=is_private, is_trusting=not self.client.trusted)
        rows = "one row with its result"
        if self.group_rows > 1:
            rows = f"a group of up to {self.group_rows} rows with their results"
        dispute = f"If a worker cheats, a dispute shows the validators {rows}{weights}."
        dispute += " They also see the lengths of the part's other rows and results."
        if not choices.may_dispute:
            dispute = "Validators are shown no row, so a worker that cheats is paid all the same."
        elif not self.client.trusted:
            dispute += " Your node is trusted to name the true validators."
        return (
            f"{workers} of a part can read and keep its rows and their results{weights}. {who}",
            dispute,
            f"{everybody} can see the accounts, the task, any pretrained base, and each part's "
            "size, price and time. Nodes get only encrypted bytes. Other columns stay here.",
        )

    @cached_property
    def model(self) -> EncryptedModel:
        return encrypt_model(self._key, self.task.spec, self.task.blobs)

    @cached_property
    def group_rows(self) -> int:
        task, parts = self.task, self.journal.parts
        if not (parts and isinstance(task, TableTask)) or task.model.base or task.model.image:
            return 1
        rows = GROUP_MS * self.spool.count // max(1, sum(part.work_ms for part in parts))
        return max(1, min(rows, GROUP_ROWS_MAX, max(part.rows for part in parts)))

    @cached_property
    def sample_rows(self) -> Sequence[int]:
        if not (rows := [part.rows for part in self.journal.parts]):
            return ()
        return share_sample(rows, self.buyer.choices.count_sample(sum(rows)), self._key.secret)

    def encrypt_model(self, _number: int, /) -> EncryptedModel:
        return self.model

    def encrypt_rows(self, cipher: PartCipher) -> bytes:
        return cipher.encrypt_rows(self._key, self.task.spec, self._read_rows(cipher.part.part - 1))

    def count_held(self, number: int) -> int:
        return self.spool.result_bytes * self.journal.parts[number].rows // self.spool.count

    def prepare_check(self) -> None:
        choices = self.buyer.choices
        if (choices.row_share or choices.twice) and list_unordered(self.buyer, 1):
            answer_own(self.task, ())

    def judge(self, check: Check, outputs: Outputs, known: bytes) -> Checked:
        copies, unreadable = dict[Hash, Sequence[RowResult]](), {}
        for order, (cipher, output) in outputs.items():
            try:
                copies[order.job] = cipher.decode_results(output)
            except ResultsUnreadable as fault:
                unreadable[order.job] = fault.row
        if unreadable:  # Another copy has then nothing to be compared with, and waits.
            return Checked(check, unreadable, 0, b"")
        rows, codec = self._read_rows(check.number), PartCodec(check.orders[0].part)
        if known:
            copies[ZERO_HASH] = codec.decode_results(known)
        checked = check_copies(
            self.task, rows, copies, check.sample_rows, trio.from_thread.check_cancelled
        )
        passed = [results for job, results in copies.items() if job not in checked.wrong]
        results = codec.encode_results(passed[0]) if passed else b""
        return Checked(check, checked.wrong, checked.checked_rows, results)

    @cached_property
    def _key(self) -> JobKey:
        return require_job_key(self.journal)

    def _read_rows(self, number: int) -> Sequence[bytes]:
        return self.spool.rows(self.journal.first_row(number), self.journal.parts[number].rows)
