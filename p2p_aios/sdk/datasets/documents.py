"""Reads the Croissant documents of datasets from the chain."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.provenance.croissant import parse_document
from p2p_aios.types.datasets import DatasetId, RegisterDataset

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client


async def read_document(client: "Client", record: DatasetRecord) -> bytes:
    """The document of a record, from the transaction that registered it.

    Raises Corrupt(`metadata_mismatch`) if it is not the one that the record names.
    """
    block = await client.block(record.height, has_transactions=True)
    sent = dict(zip(block.transaction_ids, block.transactions or (), strict=False))
    found = sent.get(record.transaction)
    action = None if found is None else found.body.action
    if not isinstance(action, RegisterDataset) or sha256(action.metadata) != record.metadata:
        raise Corrupt("metadata_mismatch", "the node sent another document than the record names")
    return action.metadata


async def read_names(client: "Client", records: Sequence[DatasetRecord]) -> dict[DatasetId, str]:
    """The name of each dataset, as its owner wrote it."""
    return {record.id: name_in(await read_document(client, record)) for record in records}


def name_in(document: bytes) -> str:
    """The name in a document. `?` if it has none: the chain does not check the document."""
    return str(parse_document(document).get("name", "?"))
