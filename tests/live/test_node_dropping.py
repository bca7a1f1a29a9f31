"""A real node that drops old blocks while it runs."""

import json
import time
from dataclasses import replace

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Unavailable
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from tests.live.test_node_history import node, read_history  # noqa: F401
from tests.live.test_node_process import read_until
from tests.node.founders import ALICE, BOB, FUNDS, PARAMS, Founders

pytestmark = pytest.mark.slow
SHORT = replace(
    PARAMS,
    beacon_chain_length=4096,
    block_interval_ms=50,
    transaction_lifetime_blocks=80,
    challenge_blocks=16,
)


async def test_it_answers_without_its_old_blocks_also_after_a_kill(node):  # noqa: F811
    genesis = Founders(1, SHORT, time.time_ns() // 10**6).genesis
    (node.folder / "genesis.json").write_text(json.dumps(schema.to_json(genesis)))
    node.configure(more="[store]\nkeep_blocks = 64\nkeep_history_days = 0.00001\n")
    process = node.start()
    url = read_until(process, "rpc=http").split("rpc=")[1].strip()
    async with Client(url, tries=50) as client:
        old = await client.send_and_wait(ALICE, Transfer(BOB.address, 7))
        name = (await client.block(old.height)).hash
        await trio.to_thread.run_sync(read_until, process, f" block height={old.height + 220} ")
        with pytest.raises(Unavailable, match="history_pruned"):
            await client.block(name)
        await read_history(client)
        final = (await client.block()).header.height
    process.kill()
    process.communicate()

    process = node.start()
    url = read_until(process, "rpc=http").split("rpc=")[1].strip()
    assert int(read_until(process, " block height=").split("height=")[1].split()[0]) > final
    async with Client(url, tries=50, checked=genesis) as client:
        with pytest.raises(Unavailable, match="history_pruned"):
            await client.block(old.height)
        new = await client.send_and_wait(ALICE, Transfer(BOB.address, 7))
        assert (await client.account(BOB.address)).balance == FUNDS + 14
        await read_history(client, new.id)
