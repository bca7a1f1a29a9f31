"""The DHT learns of public files, and of no others."""

from pathlib import Path
from typing import Any

import trio
import trio.testing

from p2p_aios.codec.cid import DAG_PB, cid_of, fragment_cid
from p2p_aios.node.peers.ipfs import AGAIN_S, Announcements
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.units import Cid, Hash, Height

FILE, ENCRYPTED, UPLOAD = cid_of(b"file", DAG_PB), cid_of(b"map"), cid_of(b"label")


class Records:
    """A DHT that is reachable only at times."""

    def __init__(self) -> None:
        self.is_reachable = True
        self.is_public = False
        self.told: list[Cid] = []

    async def provide(self, cid: Cid) -> int:
        self.told.append(cid)
        return 1


async def test_only_public_files_are_announced_again_and_again(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    assert autojump_clock.autojump_threshold == 0
    store, records = BlobStore(tmp_path), Records()
    for object_ in (ENCRYPTED, UPLOAD):
        store.keep(object_, [object_, fragment_cid(Hash(b"\x07" * 32))])
    store.keep(FILE, [FILE, cid_of(b"chunk")])
    dht: Any = records
    tested = Announcements(store, dht)
    await tested.renew()
    assert (tested.files, tested.lag_s, records.told) == (1, 0.0, [FILE])
    records.is_reachable = False
    await trio.sleep(AGAIN_S + 100)
    await tested.renew()
    assert records.told == [FILE]
    assert 99 < tested.lag_s < 101
    records.is_reachable = True
    await tested.renew()
    assert (tested.lag_s, records.told) == (0.0, [FILE, FILE])
    records.is_public = True
    for _ in range(2):
        await tested.renew()
        assert records.told == [FILE] * 3, "the public DHT does not wait for the next turn"
    store.release(FILE, Height(0))
    await tested.renew()
    assert tested.files == 0
    store.close()
