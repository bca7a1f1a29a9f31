"""Where `aios pump` keeps the rows of a dataset: in its folder, or on the storage network."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.pump.network_shelf import OBJECTS, NetworkShelf
from p2p_aios.pump.shelf import Shelf, ShelfFolder
from p2p_aios.pump.source import PumpOrder
from p2p_aios.tables.dataset import CHUNKS


@contextmanager
def open_shelf(
    folder: Path, unlock: Callable[[], KeyPair], order: PumpOrder | None = None
) -> Iterator[Shelf]:
    """The shelf of a dataset.

    unlock: gives the owner's key if the chunks are on the network. order: what is read into the
    dataset. When this is done, its earlier chunks are kept as long as the new ones.
    """
    if not (order and order.is_remote) and not (folder / OBJECTS).exists():
        yield ShelfFolder(folder / CHUNKS)
        return
    # Imported here: it needs a client of the network, which takes long to load.
    from p2p_aios.cli.pump.node_port import NodePort

    port = NodePort(unlock(), order.kept_minutes if order else 0)
    shelf = NetworkShelf(folder, port)
    earlier = set(shelf.held())
    try:
        yield shelf
        for object in shelf.objects_of(earlier):
            port.keep(object)
    finally:
        shelf.close()
