"""Reads the Croissant documents of datasets from the chain."""

from dataclasses import dataclass

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.provenance.card import DataCard
from p2p_aios.provenance.croissant import parse_document, read_cards, read_licence
from p2p_aios.sdk import Client
from p2p_aios.types.datasets import RegisterDataset
from p2p_aios.types.views import TransactionStatus


@dataclass(frozen=True, slots=True)
class RegisteredDataset:
    record: DatasetRecord
    document: bytes
    """What the owner has published, as Croissant in JSON. The chain does not check it."""

    @property
    def name(self) -> str:
        return name_in(self.document)

    @property
    def licence(self) -> str:
        """Empty if none is given."""
        return read_licence(self.document)

    @property
    def cards(self) -> tuple[DataCard, ...]:
        return read_cards(self.document)


async def read_document(client: Client, record: DatasetRecord) -> bytes:
    """The document of a record, from the transaction that registered it.

    Raises Corrupt(`metadata_mismatch`) if it is not the one that the record names.
    """
    # Nodes keep it when they drop its block. The hash in the record is proof enough.
    found = await client.request("tx.get", TransactionStatus, id=record.transaction.hex())
    action = found.transaction.body.action
    if not isinstance(action, RegisterDataset) or sha256(action.metadata) != record.metadata:
        raise Corrupt("metadata_mismatch", "the node sent another document than the record names")
    return action.metadata


def name_in(document: bytes) -> str:
    """The name in a document. `?` if it has none: the chain does not check the document."""
    return str(parse_document(document).get("name", "?"))
