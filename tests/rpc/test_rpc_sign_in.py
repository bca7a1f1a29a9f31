"""Accounts sign in with their key: who gets in, where, and what it may do there."""

from dataclasses import replace

import pytest
import trio
from starlette.datastructures import Headers

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.rpc.config import RpcConfig, RpcLimits
from p2p_aios.rpc.guests import sign_in
from p2p_aios.rpc.guests.standing import Standings
from p2p_aios.rpc.http.access import AccessControl
from p2p_aios.rpc.http.caller import Caller
from p2p_aios.rpc.methods import METHODS
from p2p_aios.sdk import Client, sign_action
from p2p_aios.solo.rounds import find_round
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.money import Transfer
from p2p_aios.types.retention import UploadAllowance
from p2p_aios.types.rows import OfferRows, RowShape
from p2p_aios.types.sign_in import SignInRequest, SignInStatement, full_url
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Cid
from tests.node.test_part_blobs import assign_part, deliver_part
from tests.rpc.serving import serving
from tests.rpc.world import (
    ALICE,
    BOB,
    GENESIS,
    TASK,
    VALIDATOR,
    WORKER,
    open_tasks,
    register_worker,
)
from tests.sdk.test_following import Stoppable, running

TOKEN = "the token of the operator"
GIFT = Transfer(BOB.address, Amount(AIOS))
KIB = 1024


def public(**limits):
    """A node for which this machine is a stranger."""
    return RpcConfig(port=0, token=TOKEN, limits=RpcLimits(limits_loopback=True, **limits))


async def sign(served, key=ALICE, url=None, digest=None):
    """Sign in as a client in another language would."""
    challenge = bytes.fromhex((await served.http.get("/sign-in")).json()["challenge"])
    said = SignInStatement(key.public_key, url or served.url, challenge)
    signed = said.digest(served.backend.chain_id) if digest is None else digest(said)
    request = SignInRequest(said, key.sign_digest(signed))
    return await served.http.post("/sign-in", json=schema.to_json(request))


def code_of(response):
    return response.json()["error"]["data"]["code"]


async def test_an_account_sends_and_uploads_without_the_token(tmp_path):
    (tmp_path / "file").write_bytes(b"from a file")
    async with serving(public()) as served, Client(served.url, signer=ALICE) as client:
        async with client.subscribe_blocks() as blocks:
            await client.send(ALICE, GIFT)
            await served.backend.finalize()
            assert (await anext(blocks)).transactions == 1
        assert await client.get_blob(await client.put_blob(b"bytes")) == b"bytes"
        with (tmp_path / "file").open("rb") as file:
            assert await client.blobs.put_file(file) == cid_of(b"from a file")
        assert await client.request("blob.put", Cid, data="YQ==") == cid_of(b"a")


async def test_a_guest_is_not_the_operator():
    guarded = {name: each.is_for_guests for name, each in METHODS.items() if each.needs_token}
    allowed = {name for name, is_allowed in guarded.items() if is_allowed}
    assert allowed == {"tx.submit", "job.submit", "learn.submit", "blob.put", "transit.offer"}
    async with serving(public()) as served, Client(served.url, signer=ALICE) as client:
        for name in guarded.keys() - allowed:
            with pytest.raises(Invalid, match="operator_only"):
                await client.request(name, bool)


async def test_an_empty_account_reads_and_gets_in_once_it_has_coins():
    async with serving(public()) as served, Client(served.url, signer=BOB) as client:
        assert (await client.account(BOB.address)).balance == 0
        with pytest.raises(Invalid, match="account_empty"):
            await client.put_blob(b"too early")
        await served.backend.act((ALICE, GIFT))
        back = Transfer(ALICE.address, Amount(1))
        signed = sign_action(
            BOB, served.backend.chain_id, GENESIS.params, back, nonce=0, expires=99
        )
        assert await client.submit_all([signed.raw]) == [signed.id]


async def test_a_signature_counts_only_for_its_node_chain_and_purpose():
    async with serving(public()) as served, serving(public(), served.backend) as other:
        assert (await sign(served)).status_code == 200
        assert (await sign(served, url=f"http://localhost:{served.port}")).status_code == 200
        for url in (other.url, f"https://127.0.0.1:{served.port}", f"{served.url}/other"):
            assert code_of(await sign(served, url=url)) == "sign_in_url_wrong"
        for digest in (
            lambda said: said.digest(ZERO_HASH),
            lambda said: replace(said, url=other.url).digest(served.backend.chain_id),
            lambda said: signing_digest("vote", served.backend.chain_id, schema.encode(said)),
        ):
            assert code_of(await sign(served, digest=digest)) == "signature_invalid"
        accepted = await sign(served)
        again = await other.http.post("/sign-in", content=accepted.request.content)
        assert code_of(again) == "sign_in_stale"
        shown = {"authorization": f"Bearer {accepted.json()['token']}"}
        assert (await served.http.put("/blob", content=b"a", headers=shown)).status_code == 200
        assert code_of(await other.http.put("/blob", headers=shown)) == "sign_in_expired"
        for body in (b"", b"[]", b'{"statement": 1}', b"\xff", b" " * 5000):
            assert (await served.http.post("/sign-in", content=body)).status_code in (400, 413)


async def test_behind_a_proxy_the_operator_names_the_urls():
    async with serving(replace(public(), urls=("https://Node.test/aios",))) as served:
        assert (await sign(served, url="https://node.test:443/aios")).status_code == 200
        assert "https://node.test:443/aios" in (await sign(served)).json()["error"]["message"]
        assert (await served.http.get("/", headers={"host": "node.test"})).status_code != 403
    assert full_url("http://[0:0::1]/") == "http://[::1]:80"


async def test_a_stamp_ends_and_cannot_be_changed(mock_clock):
    stamps = sign_in.Stamps(10)
    stamp = stamps.make(b"content")
    mock_clock.jump(8)
    assert stamps.read(stamp) == b"content"
    assert stamps.read(stamp.replace(b"content", b"another")) is None
    assert stamps.read(b"") is None
    mock_clock.jump(2)
    assert stamps.read(stamp) is None


async def test_it_signs_in_again_after_a_restart_and_after_failover():
    async with running(2, public()) as (nodes, urls), trio.open_nursery() as nursery:
        async with Client(urls, signer=ALICE) as client, Client(urls[0], signer=ALICE) as alone:
            await client.put_blob(b"first")
            await alone.put_blob(b"first")
            await nodes[0].stop()
            assert nodes[1].backend.blobs.has(await client.put_blob(b"second"))
            port = int(urls[0].rpartition(":")[2])
            await nursery.start(Stoppable(nodes[0].backend, replace(public(), port=port)).serve)
            await alone.send(ALICE, GIFT)
            assert len(nodes[0].backend.waiting) == 1
        nursery.cancel_scope.cancel()


async def test_the_operator_can_switch_it_off():
    async with serving(public(sign_in=False)) as served, Client(served.url, signer=ALICE) as client:
        assert (await client.status()).height == 0
        with pytest.raises(Unavailable, match="sign_in_off"):
            await client.send(ALICE, GIFT)


async def test_a_client_signs_in_only_on_the_chain_that_it_trusts():
    other = replace(GENESIS, network="other")
    async with (
        serving(public()) as served,
        Client(served.url, checked=other, signer=ALICE) as client,
    ):
        with pytest.raises(Unavailable, match="sign_in_chain_wrong"):
            await client.put_blob(b"a")


async def test_a_key_is_asked_for_once_and_only_when_it_is_needed():
    asked = []

    def find():
        asked.append(True)
        return ALICE

    async with serving() as served, Client(served.url, signer=find) as client:
        await client.put_blob(b"this node has no token")
    async with serving(public()) as served, Client(served.url, signer=find) as client:
        await client.status()
        assert not asked
        await client.send(ALICE, GIFT)
        await client.put_blob(b"a")
    assert asked == [True]


async def test_a_worker_has_more_quota_and_one_blob_for_each_seat():
    config = public(account_bytes_per_hour=100 * KIB, worker_bytes_per_hour=200 * KIB)
    blobs = (bytes([number]) * 90 * KIB for number in range(99))
    async with serving(config) as served, Client(served.url, signer=WORKER) as client:

        async def upload(count):
            for _ in range(count):
                await client.put_blob(next(blobs))
            with pytest.raises(Unavailable, match="upload_quota_used"):
                await client.put_blob(next(blobs))

        with pytest.raises(Invalid, match="blob_mismatch"):
            await client.blobs.put(next(blobs), cid_of(b"a failure does not count"))
        await upload(1)
        with pytest.raises(Unavailable, match="upload_quota_used"):
            await client.request("blob.put", Cid, data="YQ==")
        (task,) = await open_tasks(served.backend, TASK)
        assert find_round(served.backend, task, 0).seats[0].worker == WORKER.address
        await upload(2 + 1)
        await served.backend.act((ALICE, TASK))
        await served.backend.finalize()
        await upload(1)


async def test_a_node_tells_each_caller_what_it_may_upload():
    config = public(account_bytes_per_hour=100 * KIB, account_fetched_bytes_per_s=0)
    async with serving(config) as served:
        served.backend.blobs.quota_bytes = 400 * KIB
        async with Client(served.url, signer=ALICE) as client:
            await client.put_blob(b"a")
        async with Client(served.url, signer=lambda: ALICE) as client:
            told = (await client.blobs.read_room()).uploads
        assert told == UploadAllowance(64 << 20, 100 * KIB, 100 * KIB, told.left_bytes, False)
        assert 36 * KIB <= told.left_bytes < 40 * KIB
        async with Client(served.url, TOKEN) as client:
            assert (await client.blobs.read_room()).uploads == UploadAllowance(64 << 20, 400 * KIB)


async def test_a_worker_without_quota_delivers_its_parts_in_any_order():
    config = public(worker_bytes_per_hour=0)
    async with serving(config) as served, Client(served.url, signer=WORKER) as client:
        solo = served.backend
        _, second = await assign_part(solo), await assign_part(solo)
        await client.put_blob(b"the second result")
        await solo.act((VALIDATOR, (await deliver_part(solo, second)).report(PartFinding.RIGHT)))
        await client.put_blob(b"the first result")
        with pytest.raises(Unavailable, match="upload_quota_used"):
            await client.put_blob(b"a third")


async def test_all_guests_together_leave_a_quarter_of_the_store():
    async with serving(public()) as served:
        served.backend.blobs.quota_bytes = 400 * KIB
        await open_tasks(served.backend, TASK, TASK)
        blobs = (bytes([number]) * 100 * KIB for number in range(99))
        for key, count in ((ALICE, 1), (WORKER, 2)):
            async with Client(served.url, signer=key) as client:
                for _ in range(count):
                    await client.put_blob(next(blobs))
                with pytest.raises(Unavailable, match="storage_full"):
                    await client.put_blob(next(blobs))
        async with Client(served.url, TOKEN) as operator:
            await operator.put_blob(next(blobs))


async def test_an_examiner_of_an_open_task_counts_as_bonded():
    async with serving(public()) as served:
        solo, standings = served.backend, Standings(served.backend, RULEBOOK)
        keys = [KeyPair.from_secret(bytes([40 + number]) * 32) for number in range(3)]
        await solo.act(*((ALICE, Transfer(key.address, Amount(20 * AIOS))) for key in keys))
        rows = OfferRows(ZERO_HASH, 3, RowShape(120, 64, 10), Amount(1), Amount(10 * AIOS))
        offers = await solo.act(*((key, rows) for key in keys))
        assert not (await standings.find(keys[0].address)).is_bonded
        await open_tasks(solo, replace(TASK, test_shard=None, examiners=tuple(offers)))
        assert (await standings.find(keys[0].address)).is_bonded
        assert list((await standings.open_seats()).seats.values()).count(keys[0].address) == 1


async def test_fifty_workers_share_one_address():
    """Together they have more connections, and make more calls, than the address may."""
    keys = [KeyPair.from_secret(bytes([100 + number]) * 32) for number in range(50)]
    async with serving(public(calls_per_s=1, calls_burst=400)) as served:
        solo = served.backend
        for key in keys:
            await solo.act((ALICE, Transfer(key.address, Amount(11 * AIOS))))
            await register_worker(solo, key)
        model, heights = solo.blobs.put(b"m" * (1 << 20)), []

        async def work(key, task_status):
            async with Client(served.url, signer=key, tries=1) as client:
                await client.status()
                async with client.subscribe_blocks() as blocks:
                    task_status.started()
                    heights.append((await anext(blocks)).header.height)
                    await client.get_blob(model)
                    await client.put_blob(key.address)
                    await client.request_all([(bool, "blob.has", {"cid": format_cid(model)})] * 10)

        async with trio.open_nursery() as nursery:
            for key in keys:
                await nursery.start(work, key)
            await solo.finalize()
        assert len(heights) == 50
        assert all(solo.blobs.has(cid_of(key.address)) for key in keys)


async def test_a_guest_that_has_spent_its_coins_still_reads():
    async with serving(public()) as served, Client(served.url, signer=BOB) as client:
        await served.backend.act((ALICE, GIFT))
        await client.put_blob(b"signed in")
        await client.send(BOB, Transfer(ALICE.address, Amount(1)), fee=Amount(GIFT.amount - 1))
        await served.backend.finalize()
        assert (await client.account(BOB.address)).balance == 0


async def test_trust_in_loopback_is_for_programs_of_this_machine_alone():
    config = RpcConfig(port=0, token=TOKEN, trusts_loopback=True)
    async with serving(config) as served, Client(served.url) as client:
        await client.send(ALICE, GIFT)
        assert await client.put_blob(b"a") == cid_of(b"a")
        assert (await served.http.get("/sign-in")).json()["challenge"] is None
    for host, headers in (
        ("192.0.2.7", {"host": "127.0.0.1"}),
        ("127.0.0.1", {"host": "rebound.example"}),
        ("127.0.0.1", {"host": "127.0.0.1", "origin": "https://other.example"}),
    ):
        assert not (await AccessControl(config).identify(host, Headers(headers))).is_operator
    async with serving(replace(config, is_private=True)) as served:
        assert code_of(await served.http.put("/blob", content=b"a")) == "members_only"


async def test_downloads_that_were_cut_off_leave_no_debt(autojump_clock):
    access = AccessControl(public(calls_per_s=16, calls_burst=16))
    caller, limit = Caller("192.0.2.1", False, False), trio.CancelScope(deadline=10)
    await access.pace_download(caller, 16, limit)
    for _ in range(100):
        with trio.move_on_after(0) as download:
            await access.pace_download(caller, 16, trio.CancelScope())
        assert download.cancelled_caught
    await access.pace_download(caller, 16, limit)
    assert (autojump_clock.current_time(), limit.deadline) == (1, 11)
