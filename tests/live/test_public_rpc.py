"""A real node with TLS, and an account of another organisation that has no token."""

import os
import signal

import httpx
import pytest
import trio

from p2p_aios.node.serving.running import LocalNode
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.sdk import Client
from p2p_aios.sdk.authorities import read_authorities
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount
from testnet.ensemble.processes import children_of
from tests.live.node_cluster import open_cluster
from tests.live.test_node_process import NodeProcess, read_until
from tests.node.founders import ALICE, BOB, FUNDS
from tests.rpc.test_rpc_sign_in import public
from tests.rpc.test_rpc_tls import secured

pytestmark = pytest.mark.slow
PUBLIC = """token = "a token that nobody else has"
tls_certificate = "rpc.crt"
tls_key = "rpc.key"
[rpc.limits]
limits_loopback = true
"""


async def test_an_account_goes_on_after_the_rpc_process_was_killed(tmp_path):
    node, trusted = NodeProcess(tmp_path), secured(tmp_path).tls_certificate
    node.configure(more=PUBLIC)
    process, large = node.start(), os.urandom(4 << 20)
    try:
        url = read_until(process, "rpc=https").split("rpc=")[1].strip()
        read_until(process, " serves")
        async with httpx.AsyncClient(verify=read_authorities(trusted), trust_env=False) as http:
            with trio.fail_after(60):
                while (await http.get(f"{url}/ready", timeout=None)).status_code != 200:
                    await trio.sleep(0.05)
        async with Client(url, signer=ALICE, ca_file=trusted, tries=50) as client:
            await client.send_and_wait(ALICE, Transfer(BOB.address, Amount(7)))
            os.kill(next(iter(children_of(process.pid))), signal.SIGKILL)
            assert await client.get_blob(await client.put_blob(large)) == large
            await client.send_and_wait(ALICE, Transfer(BOB.address, Amount(7)))
            assert (await client.account(BOB.address)).balance == FUNDS + 14
    finally:
        process.kill()
        process.communicate()


async def test_a_node_fetches_blobs_only_for_those_who_sign_in(tmp_path):
    async with open_cluster(tmp_path, count=1) as cluster:
        validator = await cluster.start_validator(0)
        observer = await cluster.start_observer()
        await cluster.until_height(2)
        cid = await validator.parts.blobs.put(b"a base model")
        backend = StoredBackend(observer.parts.chain.snapshot, LocalNode(observer.parts, None))
        url = await cluster.nursery.start(serve_rpc, backend, Feed(), public())
        async with Client(url) as stranger:
            assert await stranger.blobs.find(cid) is None
        async with Client(url, signer=lambda: ALICE) as client:
            assert await client.get_blob(cid) == b"a base model"
