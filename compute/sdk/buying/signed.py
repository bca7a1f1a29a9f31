"""Sends the signed transactions of a journal, and finds out what became of them.

Until that is known, only the same bytes are sent again, so that nothing is paid twice.
"""

from contextlib import suppress

from compute.sdk.buying.core.messages import Outcome
from compute.sdk.buying.journal import PartEntry, PartJournal
from compute.sdk.buying.reading import find_training
from p2p_aios.crypto.keys import address_of
from p2p_aios.errors import Invalid, Trait, require
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.transactions import require_success
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import NOT_CHECKED, DisputePart, PayParts
from p2p_aios.types.transaction import TransactionBody, transaction_id
from p2p_aios.types.views import TransactionState
from p2p_aios.units import Height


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


async def find_trials(client: Client, journal: PartJournal) -> dict[int, TrainingJob]:
    """Read the trials of a journal that the chain has, by their places."""
    trials = {}
    for number, entry in enumerate(journal.parts):
        if entry.job and (training := await find_training(client, entry.job)):
            trials[number] = training
    return trials


def is_decided(body: TransactionBody, sender: AccountView) -> bool:
    """Tell whether no later block can include a transaction."""
    return sender.nonce > body.nonce or sender.height >= body.expires


async def read_outcome(client: Client, entry: PartEntry) -> Outcome | None:
    """Find out what has become of the transaction of an entry. None while that is undecided."""
    body = entry.read_signed()
    account = await client.account(address_of(body.sender))
    if not is_decided(body, account):
        return None
    try:
        status = await client.transaction(transaction_id(body))
    except Invalid:  # It has reached no block, or the node has dropped that block.
        return Outcome(account.nonce > body.nonce and await _has_left_trace(client, entry))
    if status.state is TransactionState.PENDING:
        return None
    try:
        require_success(status)
    except Invalid as failure:
        return Outcome(True, failure)
    return Outcome(status.state is TransactionState.FINALIZED)


async def count_fees(client: Client, journal: PartJournal) -> None:
    """Enter the fees of a public training's decided transactions, while no run has its journal."""
    for number, entry in enumerate(journal.parts):
        if entry.job and entry.signed and (outcome := await read_outcome(client, entry)):
            fee = entry.read_signed().fee if outcome.is_included else 0
            journal.note(number, signed=b"", fees=entry.fees + fee)


async def submit_again(client: Client, signed: bytes) -> None:
    """Repeat an undecided transaction, which the node may have lost or never got."""
    with suppress(Invalid):  # A refusal decides nothing: another node may have it.
        await client.submit(signed)


async def send_again(client: Client, journal: PartJournal) -> None:
    """Repeat all undecided transactions in the entries of a journal."""
    for entry in journal.parts:
        if entry.signed:
            await submit_again(client, entry.signed)


async def _has_left_trace(client: Client, entry: PartEntry) -> bool:
    """Guess from the state whether a transaction was included that the node does not know."""
    match entry.read_signed().action:
        case SubmitJob():
            return False  # This is only asked if the chain lacks its job.
        case PayParts((job, *_)) | DisputePart(job):
            view = await client.job(job)
            return not view.state.is_open and view.code != NOT_CHECKED
    return await find_training(client, require(entry.job, "it is ordered")) is not None
