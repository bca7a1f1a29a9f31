"""Where `aios pump` keeps the rows of a dataset: in its folder, or on the storage network."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.pump.chunk_store import ChunkStore, FolderStore
from p2p_aios.pump.network_store import OBJECTS, NetworkStore
from p2p_aios.pump.order import PumpOrder
from p2p_aios.tables.dataset import CHUNKS


@contextmanager
def open_chunk_store(
    folder: Path, unlock: Callable[[], KeyPair], order: PumpOrder | None = None
) -> Iterator[ChunkStore]:
    """The chunk store of a dataset.

    unlock: gives the owner's key if the chunks are on the network. order: what is read into the
    dataset. When this is done, its earlier chunks are kept as long as the new ones.
    """
    if not (order and order.is_remote) and not (folder / OBJECTS).exists():
        yield FolderStore(folder / CHUNKS)
        return
    # Imported here: it needs a client of the network, which takes long to load.
    from p2p_aios.cli.pump.node_port import NodePort

    port = NodePort(unlock(), order.kept_minutes if order else 0)
    chunk_store = NetworkStore(folder, port)
    earlier = set(chunk_store.held())
    try:
        yield chunk_store
        for object in chunk_store.objects_of(earlier):
            port.keep(object)
    finally:
        chunk_store.close()
