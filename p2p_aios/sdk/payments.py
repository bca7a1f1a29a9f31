"""Pays each line of a batch once, however often the program is interrupted.

A line is signed anew only if its last transaction has failed, or can never be included: it has
expired, or another one has used its nonce. Until that is known, only the same bytes are sent again.
"""

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

import trio

from p2p_aios.codec import cbor, schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.signing import expiry, lifetime, sign_action
from p2p_aios.sdk.client import Client, require_success
from p2p_aios.sdk.outbox import outbox_file
from p2p_aios.sdk.payment_journal import BatchJournal, open_journal
from p2p_aios.system.terminal import warn
from p2p_aios.types.money import Transfer
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.types.transaction import SALT_MAX, Transaction, check_transaction, transaction_id
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.units import Amount, Hash, format_amount

IN_FLIGHT_MAX: Final = 32
"""Transactions of a batch that wait at once. A node accepts 64 of one account."""
POLL_S: Final = 0.5
LINES_SHOWN_MAX: Final = 20


class LineResult(NamedTuple):
    line: int
    id: Hash
    height: int | None
    code: str | None
    """Of its receipt."""


async def pay_lines(
    client: Client,
    key: KeyPair,
    lines: Sequence[tuple[int, Transfer]],
    name: str | None,
    timeout_s: float,
    journals: Path,
    on_result: Callable[[LineResult], None],
) -> None:
    """Pay what earlier runs have not paid. `on_result` also gets the lines that they have paid.

    name: only a batch with a new one may repeat a transfer of an earlier batch, whichever file that
    came from. Raises Invalid(`batch_repeats`), and as `open_journal`.
    """
    chain_id, _ = await client.chain()
    folder = outbox_file(journals, chain_id, key.address)
    transfers = [transfer for _, transfer in lines]
    with open_journal(folder, transfers, name) as journal:
        if name is None:
            _refuse_repeated(lines, journal)
        payer = _BatchPayer(client, key, lines, journal, timeout_s, on_result)
        await payer.recover()
        if journal.paid:
            warn(f"note: {len(journal.paid)} of {len(lines)} lines are paid, says {journal.path}")
        for number, (raw, height) in sorted(journal.paid.items()):
            id = transaction_id(schema.decode(Transaction, raw).body)
            on_result(LineResult(lines[number][0], id, height, SUCCESS))
        unpaid = [number for number in range(len(lines)) if number not in journal.paid]
        await _check_balance(client, key, [transfers[number] for number in unpaid])
        await payer.pay(unpaid)


def _refuse_repeated(lines: Sequence[tuple[int, Transfer]], journal: BatchJournal) -> None:
    sent = journal.find_sent_by_others()
    repeated = [
        (line, sent[transfer])
        for number, (line, transfer) in enumerate(lines)
        if transfer in sent and number not in journal.paid
    ]
    if not repeated:
        return
    numbers = [line for line, _ in repeated]
    shown = ", ".join(map(str, numbers[:LINES_SHOWN_MAX]))
    more = ", …" if len(numbers) > LINES_SHOWN_MAX else ""
    raise Invalid(
        "batch_repeats",
        f"an earlier batch has sent the same amount to the same recipient for {len(numbers):,} of "
        f"{len(lines):,} lines ({shown}{more}), says {repeated[0][1]}; nothing was sent. Remove "
        "the lines that `aios account history` shows as paid, or pay all with --once NEW-NAME",
        lines=numbers,
    )


@dataclass(frozen=True, slots=True)
class _BatchPayer:
    client: Client
    key: KeyPair
    lines: Sequence[tuple[int, Transfer]]
    journal: BatchJournal
    timeout_s: float
    on_result: Callable[[LineResult], None]

    async def recover(self) -> None:
        """Find out what has become of the transactions of an interrupted run."""
        deadline_s = trio.current_time() + self.timeout_s
        while True:
            for number, raw in sorted(self.journal.undecided.items()):
                await self._inquire(number, raw)
            if not self.journal.undecided:
                return
            if trio.current_time() >= deadline_s:
                raise Unavailable(
                    "transaction_pending",
                    f"line {self.lines[min(self.journal.undecided)][0]} was sent before, and is "
                    "neither final nor expired; run the same command again later",
                )
            await trio.sleep(POLL_S)

    async def pay(self, numbers: Sequence[int]) -> None:
        """Keep IN_FLIGHT_MAX transfers waiting: send the next one when the oldest is final."""
        under_way: deque[tuple[int, Hash]] = deque()
        fault: AiosError | None = None
        for number in numbers:
            if len(under_way) == IN_FLIGHT_MAX:
                fault = await self._tell_final(*under_way.popleft())
            if fault is not None:
                break
            try:
                under_way.append((number, await self._send(number)))
            except AiosError as refusal:
                # First report the results of those that were sent.
                fault = refusal
                fault.message = f"line {self.lines[number][0]}: {fault.message}"
                break
        for number, id in under_way:
            failure = await self._tell_final(number, id)
            fault = fault or failure
        if fault is not None:
            raise fault

    async def _send(self, number: int) -> Hash:
        return await self.client.sender(self.key).send_recorded(
            self.lines[number][1], lambda signed: self.journal.note(number, signed.raw)
        )

    async def _inquire(self, number: int, raw: bytes) -> None:
        chain_id, genesis = await self.client.chain()
        # A damaged entry would have another id, and so look unpaid. Its signature shows that.
        signed = check_transaction(raw, chain_id, RULEBOOK.vocabulary)
        body = signed.body
        # The account comes first: a transaction that is unknown later was not final at that time.
        account = await self.client.account(self.key.address)
        try:
            status = await self.client.transaction(signed.id)
        except Invalid as unknown:
            if not unknown.has(Trait.ELSEWHERE):
                raise
            is_nonce_used = account.nonce > body.nonce
            earliest = body.expires - lifetime(genesis.params) + 1
            if is_nonce_used and unknown.details.get("first_height", 1) > earliest:
                raise  # It may be in a block that this node lacks.
            if is_nonce_used or account.height >= body.expires:
                self.journal.note(number)
                return
        else:
            if status.state is not TransactionState.PENDING:
                self._note_result(number, status)
                return
        with suppress(Invalid):  # A refusal decides nothing: another node may have it.
            await self.client.submit(raw)

    def _note_result(self, number: int, status: TransactionStatus) -> None:
        if status.height and status.receipt and status.receipt.code == SUCCESS:
            self.journal.note(number, self.journal.undecided[number], status.height)
        elif status.receipt or status.state is TransactionState.VOID:
            self.journal.note(number)

    async def _tell_final(self, number: int, id: Hash) -> Invalid | None:
        """Report the result of a transfer. Returns the error if it failed."""
        status = await self.client.wait(id, self.timeout_s)
        self._note_result(number, status)
        code = status.receipt.code if status.receipt else None
        self.on_result(LineResult(self.lines[number][0], id, status.height, code))
        try:
            require_success(status)
        except Invalid as failure:
            return failure
        return None


async def _check_balance(client: Client, key: KeyPair, transfers: Sequence[Transfer]) -> None:
    """Raises Invalid(`funds_insufficient`) if the balance would end before the last transfer."""
    chain_id, genesis = await client.chain()
    account = await client.account(key.address)
    expires = expiry(genesis.params, account.height)
    fees: dict[int, Amount] = {}
    spent = needed = 0
    for nonce, transfer in enumerate(transfers, account.next_nonce):
        # The fee grows with the bytes, and only these two numbers differ in their length.
        size = len(cbor.encode([nonce, transfer.amount]))
        if size not in fees:
            draft = sign_action(
                key, chain_id, genesis.params, transfer, nonce=nonce, expires=expires, salt=SALT_MAX
            )
            fees[size] = draft.body.fee
        needed = max(needed, spent + fees[size] + transfer.amount)
        spent += fees[size] + (0 if transfer.recipient == key.address else transfer.amount)
    if needed > account.balance:
        raise Invalid(
            "funds_insufficient",
            f"the transfers need {format_amount(Amount(needed))} AIOS with their fees, but the "
            f"balance is {format_amount(account.balance)}; nothing was sent",
        )
