"""Real nodes keep a file for money, and it can be read although half of them lose their part."""

import random
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
import trio

from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.deals import find_deals
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from tests.live.standing_testnet import Standing

pytestmark = pytest.mark.slow
DATA = random.Random(1).randbytes(5_000_000)
DAYS = 0.05


def stored_files(testnet: Standing, node: str) -> set[Path]:
    data = testnet.layout.node(node) / "data"
    columns = [path for path in (data / "columns").glob("*") if path.suffix == ""]
    return set(filter(Path.is_file, (*columns, *(data / "blobs" / "blobs").rglob("*"))))


@contextmanager
def damaged(file: Path) -> Iterator[None]:
    """It is mended afterwards, so that its provider keeps its place for other tests."""
    whole = file.read_bytes()
    file.write_bytes(whole[:-1] + bytes([whole[-1] ^ 1]))
    yield
    with suppress(FileNotFoundError), file.open("r+b") as kept:
        kept.write(whole)


async def test_a_file_outlives_half_of_its_providers(testnet: Standing, tmp_path: Path) -> None:
    account = load_keystore(testnet.layout.wallet("bob"), None)
    (tmp_path / "data.bin").write_bytes(DATA)
    earlier = {node: stored_files(testnet, node) for node in ("node-0", "node-1")}
    async with testnet.client() as client:
        with trio.fail_after(120):
            told = await StorageClient(client, account).put(tmp_path / "data.bin", days=DAYS)
        (deal,) = await find_deals(client, account.address)
        assert deal.stored == len(deal.columns) == 4
    await testnet.catch_up()
    with ExitStack() as damages:
        for node, others in earlier.items():
            lost = stored_files(testnet, node) - others
            assert lost
            for file in lost:
                damages.enter_context(damaged(file))
        async with testnet.client(3) as client:
            stored = await open_readable(NodeStore(client), told.cid, account)
            assert await stored.read(0, len(DATA)) == DATA
