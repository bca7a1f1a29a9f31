"""Checks the terms of a training's datasets before its rows are uploaded.

The ledger refuses the same orders, but by then the rows would be readable on the network.
"""

from collections.abc import Callable
from pathlib import Path

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.datasets.queries import GetDataset, get_dataset
from p2p_aios.ledger.datasets.registration import check_open_terms
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.provenance.commitment import commit_dataset
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.tables.dataset import read_manifest
from p2p_aios.types.datasets import DataUse


async def check_training_data(
    client: Client,
    key: KeyPair,
    source: Path,
    use: DataUse | None,
    on_warning: Callable[[str], object],
) -> None:
    """Refuse rows that `key` may not send. source: their file, or the folder of a dataset.

    Raises Invalid: `unknown_dataset`, `use_not_allowed`, `content_mismatch`.
    """
    if use is None:
        if source.is_dir():
            on_warning(f"if {source} is registered, give --dataset, so that its terms are checked")
        return
    epoch = epoch_of((await client.block()).header.height + 1, await client.params())
    for id in use.datasets:
        dataset, name = await client.read(get_dataset, GetDataset(id)), f"dataset {id.hex()[:16]}"
        check_open_terms(dataset, key.address, epoch, use)
        if dataset.next is not None:
            on_warning(f"{name} has a newer version: {dataset.next.hex()}")
        if dataset.owner != key.address or not source.is_dir():
            on_warning(
                f"{source} is not compared with {name}, which needs the dataset's folder and its "
                "owner's key"
            )
        elif commit_dataset(read_manifest(source), OwnerKeys(key))[1] != dataset.content:
            raise Invalid("content_mismatch", f"{source} does not have the rows of {name}")
