"""The agent's side of paid calls: it takes vouchers, keeps them on disk, and collects them.

A voucher is on disk before its call begins. If the hub cannot answer, the voucher is good for the
next call. A caller that leaves has paid, because the work has begun.

Whoever has a voucher can present it. So one that the hub has published pays only for calls within
its own total, and the hub holds back one that still has credit for as long as it can.
"""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import trio

from compute.answers.skills import Json
from compute.sdk.vouchers import SCHEME, X402_VERSION, requirements_of
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import AiosError, Corrupt, Invalid, Trait, Unavailable
from p2p_aios.ledger.agents.deposits import check_voucher
from p2p_aios.ledger.agents.queries import GetDeposit, get_deposit
from p2p_aios.ledger.agents.records import AgentRecord, Deposit
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.sdk import Client
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import fault_of
from p2p_aios.types.agents import CollectVoucher, Voucher, voucher_digest
from p2p_aios.units import Address, Amount, Hash, Height, format_amount

FRESH_S: Final = 2.0
"""How long a deposit that was read counts as known. It takes far longer to close one."""
FEES_COLLECTED: Final = 100
"""A voucher is collected when it is worth so many fees, or when its deposit closes."""
_SPENT_SCHEMA: Final = {"type": "object", "properties": {"spent": {"type": "object"}}}
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PayerTab:
    voucher: Voucher
    """The highest one."""
    used: Amount
    """The price of all its calls."""


@dataclass(slots=True)
class _Payer:
    tab: PayerTab | None = None
    deposit: Deposit | None = None
    read_s: float = 0.0
    published: int = 0
    """Strangers may know the vouchers up to this total."""
    running: int = 0
    """Calls that may still fail, and leave credit."""
    turn: trio.Lock = field(default_factory=trio.Lock)


class Cashier:
    def __init__(self, client: Client, chain: Hash, agent: AgentRecord, folder: Path) -> None:
        """folder: only of this agent. Raises OSError, Corrupt(`voucher_corrupt`)."""
        self._client, self._chain, self._agent, self._folder = client, chain, agent, folder
        self._accepted = requirements_of(chain, agent)
        self._payers: dict[Address, _Payer] = {}
        for path in folder.glob("*.cbor"):
            try:
                tab = schema.decode(PayerTab, path.read_bytes())
            except Invalid:
                raise Corrupt("voucher_corrupt", f"{path} is damaged; move it away") from None
            self._payers[address_of(tab.voucher.payer)] = _Payer(tab, published=tab.used)

    @asynccontextmanager
    async def charging(self, payload: Json | None, questions: int = 1) -> AsyncIterator[Json]:
        """Charge for the call inside. The value is x402's `SettleResponse`.

        Raises Invalid(`payment_required`), with x402's `PaymentRequired` as the detail `required`;
        Unavailable if the chain or the disk fails.
        """
        voucher = self._read(payload)
        address, price = address_of(voucher.payer), self._agent.spec.price
        payer = self._payers.get(address) or await self._admit(address)
        async with payer.turn:
            await self._keep(payer, await self._charged(payer, voucher))
        # No transaction exists yet, but an empty one would mean failure.
        digest = voucher_digest(self._chain, voucher.agent, voucher.total).hex()
        response = {"success": True, "payer": format_address(address), "transaction": digest}
        payer.running += 1
        try:
            yield response | {"network": self._accepted["network"], "amount": str(price)}
        except AiosError as fault:
            # One unfit question must not make the work for the others free.
            if questions > 1 and isinstance(fault, Invalid):
                raise
            with trio.CancelScope(shield=True):
                async with payer.turn:
                    assert payer.tab is not None
                    await self._keep(payer, replace(payer.tab, used=Amount(payer.tab.used - price)))
            raise
        finally:
            payer.running -= 1

    async def collect(self, key: KeyPair, *, is_last: bool = False) -> None:
        """Send the vouchers that are due; with `is_last`, all that are worth their fee."""
        params, sent = await self._client.params(), []
        for address, payer in list(self._payers.items()):
            known = payer.deposit
            if payer.tab is None or (known and _worth(known, payer.tab.voucher) <= 0):
                continue
            action = CollectVoucher(payer.tab.voucher)
            deposit = await self._refresh(payer, address)
            worth = _worth(deposit, action.voucher)
            fee = choose_terms(self._chain, params, Height(0), 0, action).fee
            is_urgent = is_last or deposit.free is not None
            is_spent = action.voucher.total < payer.tab.used + self._agent.spec.price
            if (is_urgent and worth > fee) or (is_spent and worth > fee * FEES_COLLECTED):
                payer.published = max(payer.published, action.voucher.total)
                sent.append(await self._client.send(key, action))
                log.info("collecting %s AIOS", format_amount(Amount(worth)))
        for id in sent:
            await self._client.wait(id)

    def _read(self, payload: Json | None) -> Voucher:
        if payload is None:
            price = format_amount(self._agent.spec.price)
            raise self._unpaid(f"a call costs {price} AIOS; see `aios agent deposit`")
        try:
            if payload.get("x402Version") != X402_VERSION:
                raise Invalid(
                    "payment_required", "it is no payload of x402, version 2, as JSON in base64"
                )
            voucher = schema.from_json(Voucher, payload.get("payload"))
            check_voucher(self._chain, voucher)
        except Invalid as fault:
            raise self._unpaid(f"the payment is malformed: {fault.message}") from None
        if voucher.agent != self._agent.number:
            raise self._unpaid("the voucher is for another agent")
        return voucher

    async def _admit(self, address: Address) -> _Payer:
        """Only payers with a deposit are remembered."""
        await self._refresh(payer := _Payer(), address)
        return self._payers.setdefault(address, payer)

    async def _charged(self, payer: _Payer, voucher: Voucher) -> PayerTab:
        deposit, address = payer.deposit, address_of(voucher.payer)
        is_fresh = trio.current_time() - payer.read_s < FRESH_S
        owed = max(voucher.total, payer.tab.used + self._agent.spec.price if payer.tab else 0)
        if deposit is None or not is_fresh or _obstacle(deposit, owed):
            deposit = await self._refresh(payer, address)
        if obstacle := _obstacle(deposit, owed):
            raise self._unpaid(obstacle)
        tab = payer.tab or PayerTab(voucher, deposit.collected)
        # Vouchers of calls at the same time may overtake each other.
        best = max(tab.voucher, voucher, key=lambda own: own.total)
        used = Amount(tab.used + self._agent.spec.price)
        is_public = voucher.total <= max(payer.published, deposit.collected)
        if (voucher if is_public else best).total < used:
            spent = voucher if is_public and (payer.running or best.total >= used) else best
            payer.published = max(payer.published, spent.total)
            raise self._unpaid(f"the voucher is used up; the next total is {used} units", spent)
        return PayerTab(best, used)

    async def _refresh(self, payer: _Payer, address: Address) -> Deposit:
        asked_s = trio.current_time()
        try:
            deposit = await self._client.read(get_deposit, GetDeposit(self._agent.number, address))
        except AiosError as fault:
            if fault.has(Trait.ABSENT):
                raise self._unpaid(fault.message) from None
            why = "the hub cannot read deposits from its node now"
            raise Unavailable("node_unreachable", why, Trait.AGAIN) from None
        payer.deposit, payer.read_s = deposit, asked_s
        return deposit

    async def _keep(self, payer: _Payer, tab: PayerTab) -> None:
        path = self._folder / f"{format_address(address_of(tab.voucher.payer))}.cbor"
        try:
            await trio.to_thread.run_sync(replace_file, path, schema.encode(tab))
        except OSError as error:
            log.error("cannot keep a voucher: %s", fault_of(error))
            raise Unavailable("agent_failed", "the hub cannot keep vouchers now") from None
        payer.tab = tab

    def _unpaid(self, why: str, spent: Voucher | None = None) -> Invalid:
        required: Json = {"x402Version": X402_VERSION, "error": why, "accepts": [self._accepted]}
        required["resource"] = {"url": self._agent.spec.listing.endpoint}
        if spent is not None:
            info = {"spent": schema.to_json(spent)}
            required["extensions"] = {SCHEME: {"info": info, "schema": _SPENT_SCHEMA}}
        return Invalid("payment_required", why, required=required)


def _worth(deposit: Deposit, voucher: Voucher) -> int:
    return min(deposit.balance, voucher.total - deposit.collected)


def _obstacle(deposit: Deposit, owed: int) -> str | None:
    if deposit.free is not None:
        return "the deposit is closing; a new deposit opens it again"
    if owed > deposit.collected + deposit.balance:
        return "the deposit is used up; see `aios agent deposit`"
    return None
