"""Carries confidential orders: encrypts and uploads them, fetches their outputs, shows evidence.

It does not know what the blobs mean. That is left to the `Contents` of a batch or a training.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, Protocol

import trio

from compute.batch.encryption import EncryptedModel, PartCipher
from compute.sdk.buying.confidential.secrecy import require_job_key
from compute.sdk.buying.confidential.terms import OR_PUBLIC
from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core.pricing import price_accusation
from compute.sdk.buying.core.records import Order
from compute.sdk.buying.core.state import Buyer, Encryption, Goal
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.outcomes import FULL_STORE, describe_limit
from compute.sdk.buying.pacing import require_fit
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable, first_error, require
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.sdk.client import Client
from p2p_aios.storage.objects.part_keys import envelope_of
from p2p_aios.storage.transit import largest_share
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import Accusation, CheckStage, DisputePart
from p2p_aios.types.retention import UPLOAD_BYTES_MIN
from p2p_aios.units import Cid

RENEWING_S: Final = 30.0
"""A node keeps an upload for two minutes without an order, and a large model may take longer."""
Outputs = Mapping[Order, tuple[PartCipher, bytes]]
"""The fetched copies of one part, each with what opens it."""


class Contents(Protocol):
    """What the parts of a confidential job consist of. Its methods are called in threads."""

    @property
    def model(self) -> EncryptedModel:
        """The blobs that all parts need."""

    @property
    def group_rows(self) -> int:
        """How many rows share a key."""

    @property
    def sample_rows(self) -> Sequence[int]:
        """For each part of a batch, how many rows the buyer calculates again."""

    def encrypt_model(self, number: int, /) -> EncryptedModel:
        """Make the blobs that a part needs beside its rows."""

    def encrypt_rows(self, cipher: PartCipher) -> bytes:
        """Make the first input of an order."""

    def count_held(self, number: int) -> int:
        """Estimate what nodes hold for an order, beside its first input and `model`."""

    def prepare_check(self) -> None:
        """Load what the check of a part needs, if one is to come."""

    def judge(self, check: m.Check, outputs: Outputs, known: bytes) -> m.Checked:
        """Judge the copies of a part. known: the journal's results of an earlier copy."""


@dataclass
class EncryptedParts:
    """The carrier of a confidential batch or training."""

    client: Client
    journal: PartJournal
    buyer: Buyer
    contents: Contents
    on_upload: Callable[[float], None] | None = None
    """Gets the progress of the first order's inputs. Later ones find their model at the node."""

    async def prepare(self) -> None:
        """Tell the core what confidential orders have in common. Raises as `prepare_check`."""
        buyer, model, accusing_fee = self.buyer, self.contents.model, 0
        if buyer.choices.may_dispute:
            committee = await self.client.committee()
            accusing_fee = price_accusation(buyer.tariff, committee.epoch, len(committee.members))
        model_bytes, sample = sum(map(len, model.blobs)), self.contents.sample_rows
        buyer.encryption = Encryption(model.spec, model_bytes, accusing_fee, sample)
        if buyer.goal is Goal.BUY:  # A machine that cannot check must find that out before it pays.
            try:
                await trio.to_thread.run_sync(self.contents.prepare_check)
            except Unavailable as fault:
                if fault.code != "memory_exhausted" or self.journal.has_orders:
                    raise
                why = f"this machine cannot check the results: {fault.message}; {OR_PUBLIC}"
                raise Unavailable(fault.code, why, *fault.traits, **fault.details) from None

    async def carry(self, effect: m.Effect) -> m.Event | None:
        """Carry out an effect that needs the job's key."""
        match effect:
            case m.Upload(number, SubmitJob() as order, worker) if worker:
                return await self._upload(number, order, worker)
            case m.Restore(job, _, signed) if signed:
                await self._restore(signed)
                return m.Restored(job)
            case m.Fetch(delivered, output):
                blob = await self.client.transit.fetch(delivered.job, output)
                return m.Fetched(delivered.job, output, blob)
            case m.Check(number, orders, has_results):
                outputs = {it: (self._open(it), self.journal.load_output(it.job)) for it in orders}
                known = self.journal.read("results", number) if has_results else b""
                return await trio.to_thread.run_sync(self.contents.judge, effect, outputs, known)
            case m.PrepareAccusation(wrong):
                return await self._prepare_accusation(wrong)
            case m.ShowEvidence(accused):
                await self._show_output(accused)
                await self._show_inputs(accused)
                return m.EvidenceShown(accused.job)
        raise AssertionError(f"a confidential job has no {type(effect).__name__}")

    async def require_room(self, part_bytes: int, remedy: str = "lower --part-rows, ") -> None:
        """Refuse a part that the node can never hold with its copy and its model.

        Raises Invalid(`job_too_large`).
        """
        store = await self.client.blobs.read_room()
        if allowance := store.uploads:
            room = largest_share(store.quota_bytes, is_operator=allowance.hourly_bytes is None)
            allowance = replace(allowance, room_bytes=room)
            model = [max(len(blob), UPLOAD_BYTES_MIN) for blob in self.contents.model.blobs]
            copies = [max(part_bytes, UPLOAD_BYTES_MIN)] * self.buyer.copies
            public = "" if self.journal.has_orders else f"; {OR_PUBLIC}"
            try:
                require_fit(allowance, model)
                require_fit(allowance, [*model, *copies], remedy)
            except Invalid as fault:
                raise Invalid(fault.code, fault.message + public) from None

    async def _upload(self, number: int, order: SubmitJob, offer: BatchOffer) -> m.Event | None:
        """Encrypt a part for one worker, and upload it. None if the node has changed meanwhile."""
        client, contents, key = self.client, self.contents, require_job_key(self.journal)
        contact = require(offer.contact, "it takes confidential parts")
        (chain, _), node = await client.chain(), await client.transit.node()
        model = await trio.to_thread.run_sync(contents.encrypt_model, number)
        part = replace(part_of(order), spec=model.spec)
        part = key.address(part, offer.address, contact.key, node, contents.group_rows)
        cipher = PartCipher(part, key.part_key(chain, require(self.buyer.account, "it buys"), part))
        rows = await trio.to_thread.run_sync(contents.encrypt_rows, cipher)
        order = replace(order, inputs=(cid_of(rows), *part.spec.blobs), arguments=encode_part(part))
        blobs = dict(zip(part.spec.blobs, model.blobs, strict=True)) | {order.inputs[0]: rows}
        try:
            await self._put_together(blobs)
        except Unavailable as fault:
            if describe_limit(fault.code):
                await self.require_room(len(rows))  # The quote knows only the average part.
            if describe_limit(fault.code) != FULL_STORE:
                raise
            return m.Deferred("the node has no room for more open parts")
        if await client.transit.node() != node:
            return None
        return m.Uploaded(number, order, len(rows) + contents.count_held(number))

    async def _put_together(self, blobs: Mapping[Cid, bytes]) -> None:
        async def renew(cid: Cid) -> None:
            while True:
                await trio.sleep(RENEWING_S)
                await self.client.transit.put(blobs[cid], cid=cid)

        sent, total = 0, sum(map(len, blobs.values()))
        try:
            async with trio.open_nursery() as nursery:
                for cid, blob in blobs.items():
                    if self.on_upload:
                        self.on_upload(sent / total)
                    await self.client.transit.put(blob, cid=cid)
                    sent += len(blob)
                    nursery.start_soon(renew, cid)
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as group:
            raise first_error(group, KeyboardInterrupt, Exception) from None
        self.on_upload = None

    async def _restore(self, order: Order) -> None:
        try:
            for blob in await self._make_inputs(order):
                await self.client.transit.put(blob)
        except Unavailable as fault:
            # It is sent all the same: the payments that would make room wait for its nonce.
            if not describe_limit(fault.code):
                raise

    async def _prepare_accusation(self, order: Order) -> m.Event | None:
        client = self.client
        check = (await client.job(order.job)).check  # No row is shown for a part that has closed.
        if check is None or check.stage not in (CheckStage.CHECKING, CheckStage.SERVED):
            return None
        node = await client.transit.node()
        if not await self._show_output(order) and check.stage is CheckStage.CHECKING:
            return m.OutputRefused(order.job)
        await self._show_inputs(order)
        if await client.transit.node() != node:
            return None
        committee, secret = await client.committee(), self._open(order).key
        group = order.wrong_row // envelope_of(order.part).group_rows
        keys = tuple(secret.disclose(order.job, group, it.public_key) for it in committee.members)
        accusation = Accusation(order.wrong_row, committee.epoch, keys, node)
        return m.AccusationReady(DisputePart(order.job, accusation))

    async def _show_output(self, order: Order) -> bool:
        """False if the node refuses it. Validators must then get it from its worker."""
        try:
            await self.client.transit.put(self.journal.load_output(order.job), order.job)
        except Invalid:
            return False
        return True

    async def _show_inputs(self, order: Order) -> None:
        for blob in await self._make_inputs(order):
            await self.client.transit.put(blob, order.job)

    async def _make_inputs(self, order: Order) -> Sequence[bytes]:
        rows = await trio.to_thread.run_sync(self.contents.encrypt_rows, self._open(order))
        model = await trio.to_thread.run_sync(self.contents.encrypt_model, order.number)
        return (*model.blobs, rows)

    def _open(self, order: Order) -> PartCipher:
        chain, part = order.entry.read_signed().chain_id, order.part
        return PartCipher(part, require_job_key(self.journal).part_key(chain, order.buyer, part))
