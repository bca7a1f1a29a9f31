"""Real nodes keep a file for money, and it can be read although half of them lose their part."""

import random
from pathlib import Path

import pytest
import trio

from p2p_aios.cli.shell.arguments import unlock
from p2p_aios.cli.shell.session import open_session
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.deals import find_deals
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from testnet.ensemble.control import open_testnet
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
DATA = random.Random(1).randbytes(5_000_000)
DAYS = 0.05


async def test_a_file_outlives_half_of_its_providers(tmp_path: Path) -> None:
    open_session(None, is_json=True)
    layout = layout_at(tmp_path / "net")
    plan = await trio.to_thread.run_sync(create, layout, Wish(nodes=4, workers=0, has_ray=False))
    account = unlock(str(layout.wallet("alice")), None)
    (tmp_path / "data.bin").write_bytes(DATA)
    async with open_testnet(layout):
        async with Client(plan.nodes[0].url) as client:
            with trio.fail_after(120):
                told = await StorageClient(client, account).put(tmp_path / "data.bin", days=DAYS)
            (deal,) = await find_deals(client, account.address)
            assert deal.stored == len(deal.columns) == 4
        for name in ("node-0", "node-1"):
            data = layout.node(name) / "data"
            lost = [path for path in (data / "columns").iterdir() if path.suffix == ""]
            lost += (data / "blobs" / "blobs").rglob("*")
            assert lost
            for path in filter(Path.is_file, lost):
                damaged = path.read_bytes()
                path.write_bytes(damaged[:-1] + bytes([damaged[-1] ^ 1]))
        async with Client(plan.nodes[3].url) as client:
            stored = await open_readable(NodeStore(client), told.cid, account)
            assert await stored.read(0, len(DATA)) == DATA
