"""A confidential batch: its prices, its limits, its readers, and the blobs of its parts."""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Final

import trio

from compute.batch.api import TableTask, answer_own
from compute.batch.encryption import PADDED_TO, EncryptedModel, PartCipher
from compute.sdk.buying.confidential.parts import ConfidentialOrders
from compute.sdk.buying.confidential.results import PartResults
from compute.sdk.buying.confidential.terms import ConfidentialQuote
from compute.sdk.buying.limits import LimitForecast, check_size
from compute.sdk.buying.orders import BatchOrders, name_public
from compute.sdk.buying.pacing import describe_bytes
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import GROUP_ROWS_MAX
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.transit import HELD_BYTES_MAX
from p2p_aios.units import Address, Cid

GROUP_MS: Final = 4
"""The work in a group of cheap rows. Its keys then cost a few hundredths of that."""
GROUP_BYTES: Final = 56
"""What encryption adds to each group."""


class ConfidentialBatch(ConfidentialOrders, BatchOrders):
    """One run of a confidential batch on the network."""

    @cached_property
    def group_rows(self) -> int:
        task, parts = self._chosen, self._journal.parts
        if not (parts and isinstance(task, TableTask)) or task.model.base or task.model.image:
            return 1
        rows = GROUP_MS * self._spool.count // max(1, sum(part.work_ms for part in parts))
        return max(1, min(rows, GROUP_ROWS_MAX, max(part.rows for part in parts)))

    @cached_property
    def _results(self) -> PartResults:
        return PartResults(
            self.book, self.job_key, self.choices, self._tell, self._chosen, self._spool
        )

    def write_order(self, number: int, rows: Cid, workers: Sequence[BatchOffer]) -> SubmitJob:
        order, takers = self._price(number, rows, workers, self.choices.copies)
        asks = "asks for a higher --price than a part pays"
        dear = {offer.address: asks for offer in workers if offer.price_min > order.payment}
        self._require_enough(len(takers), dear)
        return order

    async def check_limits(self, _account: Address, warn: Callable[[str], None]) -> LimitForecast:
        parts, spool = self._journal.parts, self._spool
        copies = {n: count for n in range(len(parts)) if (count := self.count_unordered(n))}
        if not copies:
            return LimitForecast()
        model = sum(map(len, self.model.blobs))
        check_size(self._journal, spool, copies, self.model.spec, self.model.blobs, warn)
        most = HELD_BYTES_MAX - self.choices.copies * PART_BYTES_MAX
        if model > most and not self.model.spec.brought_mib:
            why = f"nodes pass on a model of at most {describe_bytes(most)}; use --local"
            raise Invalid("job_too_large", why)
        rows = sum(count * parts[number].rows for number, count in copies.items())
        row_bytes = spool.sent_bytes(spool.has_columns) / spool.count
        row_bytes += GROUP_BYTES / self.group_rows
        await self.require_room(int(rows * row_bytes) // sum(copies.values()))
        return LimitForecast(model + math.ceil(rows * row_bytes) + PADDED_TO * sum(copies.values()))

    def describe_secrecy(self) -> ConfidentialQuote:
        choices = self.choices
        checked = sum(choices.count_sample(part.rows) for part in self._journal.parts)
        return ConfidentialQuote(
            self.group_rows, checked, choices.copies, choices.may_dispute, choices.workers
        )

    def describe_readers(self, *, is_private: bool) -> tuple[str, ...]:
        choices = self.choices
        weights = ", and the model with its weights" if self._chosen.blobs else ""
        workers = "Each of the two workers" if choices.twice else "The worker"
        everybody = name_public(is_private=is_private)
        who = self.name_workers(is_private=is_private)
        rows = "one row with its result"
        if self.group_rows > 1:
            rows = f"a group of up to {self.group_rows} rows with their results"
        dispute = f"If a worker cheats, a dispute shows the validators {rows}{weights}."
        dispute += " They also see the lengths of the part's other rows and results."
        if not choices.may_dispute:
            dispute = "Validators are shown no row, so a worker that cheats is paid all the same."
        elif not self._client.trusted:
            dispute += " Your node is trusted to name the true validators."
        return (
            f"{workers} of a part can read and keep its rows and their results{weights}. {who}",
            dispute,
            f"{everybody} can see the accounts, the task, any pretrained base, and each part's "
            "size, price and time. Nodes get only encrypted bytes. Other columns stay here.",
        )

    def _arguments(self, number: int) -> EnginePart:
        return replace(super()._arguments(number), in_columns=self._spool.has_columns)

    def _prepare_check(self) -> None:
        answer_own(self._chosen, ())

    def _least_payment(self, number: int) -> int:
        return self._terms.payment(self._journal.parts[number])

    def _encrypt_model(self, _number: int) -> EncryptedModel:
        return self.model

    def _encrypt_rows(self, cipher: PartCipher) -> bytes:
        rows = self._results.rows_of(cipher.part.part - 1)
        return cipher.encrypt_rows(self.job_key, self._chosen.spec, rows)

    def _count_held(self, number: int) -> int:
        return self._spool.result_bytes * self._journal.parts[number].rows // self._spool.count

    def _draw_workers(
        self, number: int, fitting: Sequence[BatchOffer], count: int, may_queue: bool
    ) -> list[BatchOffer]:
        if self.choices.twice or may_queue:
            now_s = trio.current_time()
            return self._draw.draw_blindly(number, fitting, count, now_s, may_queue=may_queue)
        return self._draw.draw_free(fitting)
