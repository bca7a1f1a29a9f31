"""Sends the signed transactions of a journal, and finds out what became of them.

Until that is known, only the same bytes are sent again, so that nothing is paid twice.
"""

from contextlib import suppress
from typing import Final

from compute.sdk.buying.journal import PartEntry, PartJournal
from compute.sdk.buying.outcomes import find_training
from p2p_aios.crypto.keys import KeyPair, address_of
from p2p_aios.errors import Invalid, Trait, require
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.sdk.client import Client
from p2p_aios.types.action import Action
from p2p_aios.types.transaction import CheckedTransaction, TransactionBody, transaction_id
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.units import Hash, Height

OPEN_MAX: Final = 60
"""A node accepts 64 waiting transactions of an account."""
PATIENCE_S: Final = 60.0
"""With a silent node, and with a paid output that nobody serves."""
RESENDING_BLOCKS: Final = 4


async def find_job(client: Client, part: PartEntry, height: Height | None = None) -> JobView | None:
    """Read the job of an ordered part, or None if the chain lacks it."""
    try:
        return await client.job(require(part.job, "it is ordered"), height)
    except Invalid as fault:
        if fault.has(Trait.ABSENT):
            return None
        raise


async def is_void(client: Client, part: PartEntry) -> bool:
    """Tell whether the order of a part can never become a job.

    The state keeps every job. Both reads are of one height, whichever node answers.
    """
    if not part.signed:
        return False  # It was settled, so this node is behind.
    body = part.read_signed()
    account = await client.account(address_of(body.sender))
    return is_decided(body, account) and await find_job(client, part, account.height) is None


async def find_failure(client: Client, part: PartEntry) -> str | None:
    """Read the code with which a void order has failed in a block. None if it has cost no fee."""
    try:
        receipt = (await client.transaction(require(part.job, "it is ordered"))).receipt
    except Invalid:  # It has reached no block, or the node has dropped that block.
        return None
    return None if receipt is None else receipt.code


async def find_trials(client: Client, journal: PartJournal) -> dict[int, TrainingJob]:
    """Read the trials of a journal that the chain has, by their places."""
    trials = {}
    for number, entry in enumerate(journal.parts):
        if entry.job and (training := await find_training(client, entry.job)):
            trials[number] = training
    return trials


async def send_noted(
    client: Client, key: KeyPair, journal: PartJournal, number: int, id: Hash, action: Action
) -> None:
    """Send the order of a trial, after the journal has it on disk."""

    def record(signed: CheckedTransaction) -> None:
        journal.note(number, job=id, signed=signed.raw)

    try:
        await client.sender(key).send_recorded(action, record)
    except Invalid:
        journal.note(number, signed=b"")
        raise


async def count_fees(client: Client, journal: PartJournal) -> dict[int, TransactionStatus | None]:
    """Enter the fees of transactions that are decided. Returns these, with None if one is void."""
    decided: dict[int, TransactionStatus | None] = {}
    for number, entry in enumerate(journal.parts):
        if not (entry.job and entry.signed):
            continue
        body = entry.read_signed()
        account = await client.account(address_of(body.sender))
        if not is_decided(body, account):
            continue
        try:
            status = await client.transaction(transaction_id(body))
            if status.state is TransactionState.PENDING:
                continue
            is_included = status.state is TransactionState.FINALIZED
            decided[number] = status if is_included else None
        except Invalid:  # It has reached no block, or the node has dropped that block.
            training, decided[number] = await find_training(client, entry.job), None
            is_included = training is not None and account.nonce > body.nonce
        journal.note(number, signed=b"", fees=entry.fees + (body.fee if is_included else 0))
    return decided


async def resend(client: Client, entry: PartEntry) -> None:
    """Repeat the undecided transaction of an entry, which the node may have lost or never got."""
    if entry.signed:
        with suppress(Invalid):  # A refusal decides nothing: another node may have it.
            await client.submit(entry.signed)


async def send_again(client: Client, journal: PartJournal) -> None:
    """Repeat all undecided transactions of a journal."""
    for entry in journal.parts:
        await resend(client, entry)


def is_decided(body: TransactionBody, sender: AccountView) -> bool:
    """Tell whether no later block can include a transaction."""
    return sender.nonce > body.nonce or sender.height >= body.expires
