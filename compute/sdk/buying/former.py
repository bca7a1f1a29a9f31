"""What `compute.sdk.training_ledger` offered in AIOS 0.13.1, and the buyer no longer needs."""

from compute.sdk.buying.journal import PartJournal
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.types.action import Action
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Hash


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
