"""Datasets that are on the chain and on a node."""

from collections.abc import Sequence
from pathlib import Path

from p2p_aios.provenance.card import DataCard, make_card
from p2p_aios.provenance.commitment import commit_dataset
from p2p_aios.provenance.croissant import Description, write_croissant
from p2p_aios.pump.chunk_store import FolderStore
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.solo.chain import Solo
from p2p_aios.storage.objects.encoding import EncodedObject, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.packing import PackedFolder
from p2p_aios.storage.objects.transfer import put_object
from p2p_aios.tables.dataset import CHUNKS, read_manifest
from p2p_aios.types.datasets import (
    DatasetId,
    DatasetRegistered,
    RegisterDataset,
    Use,
    UseTerms,
)
from tests.rpc.world import ALICE

TERMS = UseTerms((Use.RESEARCH,))


def card_of(folder: Path, *labels: str) -> DataCard:
    """The right card of the first table."""
    table = read_manifest(folder).tables[0]
    return make_card(table, FolderStore(folder / CHUNKS).fetch, labels)


async def register(solo: Solo, folder: Path, cards: Sequence[DataCard]) -> DatasetId:
    """Record the dataset in this folder, which belongs to ALICE."""
    dataset = read_manifest(folder)
    _, commitment = commit_dataset(dataset, OwnerKeys(ALICE))
    said = Description("clinic", "", "", TERMS)
    document = write_croissant(dataset, said, commitment, cards)
    (sent,) = await solo.act((ALICE, RegisterDataset(commitment, None, (), document, TERMS)))
    status = await solo.transaction(sent)
    assert status is not None
    assert status.receipt is not None
    (event,) = status.receipt.events
    assert isinstance(event, DatasetRegistered)
    return event.dataset


async def store(client: Client, folder: Path) -> EncodedObject:
    """Store the whole folder as one object of ALICE."""
    encoder = ObjectEncoder(OwnerKeys(ALICE), ErasureCode(2, 4))
    packed = PackedFolder(folder, encoder.segment_bytes)
    return await put_object(NodeStore(client), encoder, packed, "clinic", packed.files)
