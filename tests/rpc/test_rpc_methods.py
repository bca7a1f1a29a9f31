"""Every method over real HTTP, against the in-memory node."""

import base64
from typing import Any

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.rpc.jsonrpc.registry import JSON
from p2p_aios.rpc.methods import METHODS
from p2p_aios.rpc.methods.blob import SMALL_BLOB_BYTES_MAX
from p2p_aios.sdk import Client, sign_action
from p2p_aios.types.compute import JobKind, JobReceipt, SubmitJob, SubmitReceipt, input_digest
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.types.views import PeerView
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Height
from tests.rpc.serving import Served, serving
from tests.rpc.world import ALICE, BOB, GENESIS, TASK, VALIDATOR, WORKER, register_worker


def transfer(backend: Any, nonce: int = 0, amount: int = 5 * AIOS) -> CheckedTransaction:
    action = Transfer(BOB.address, Amount(amount))
    return sign_action(
        ALICE, backend.chain_id, GENESIS.params, action, nonce=nonce, expires=Height(100)
    )


async def submit(served: Served, transaction: CheckedTransaction) -> Any:
    return (await served.call("tx.submit", {"raw": transaction.raw.hex()}))["result"]


def test_every_method_has_a_summary_and_expressible_types() -> None:
    for method in METHODS.values():
        assert method.summary.endswith("."), method.name
        schema.converter(method.parameters)
        assert method.result is JSON or schema.converter(method.result)
    changing = {name for name, method in METHODS.items() if method.needs_token}
    assert changing == {"tx.submit", "job.submit", "learn.submit", "blob.put"} | {
        "object.keep",
        "object.release",
        "object.list",
        "job.run",
        "job.quote",
        "job.runs",
        "job.results",
        "job.cancel",
        "transit.offer",
    }


async def test_transaction_from_submission_to_receipt() -> None:
    async with serving() as served:
        transaction = transfer(served.backend)
        assert await submit(served, transaction) == transaction.id.hex()
        status = (await served.call("tx.get", {"id": transaction.id.hex()}))["result"]
        assert (status["state"], status["receipt"]) == ("pending", None)
        account = (await served.call("account.get", [format_address(ALICE.address)]))["result"]
        assert (account["nonce"], account["next_nonce"]) == (0, 1)
        await served.backend.finalize()
        status = (await served.call("tx.get", {"id": transaction.id.hex()}))["result"]
        assert (status["state"], status["height"]) == ("finalized", 1)
        assert status["receipt"]["events"][0]["type"] == "Transferred"
        assert status["transaction"]["body"]["action"]["amount"] == str(5 * AIOS)


async def test_wait_answers_when_final() -> None:
    async with serving() as served:
        transaction = transfer(served.backend)
        await submit(served, transaction)
        answers: list[Any] = []

        async def wait() -> None:
            params = {"id": transaction.id.hex(), "timeout_ms": 10_000}
            answers.append(await served.call("tx.wait", params))

        started = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await trio.sleep(0.1)
            await served.backend.finalize()
        assert answers[0]["result"]["state"] == "finalized"
        assert trio.current_time() - started < 5


async def test_wait_ends_with_its_timeout() -> None:
    async with serving() as served:
        transaction = transfer(served.backend)
        await submit(served, transaction)
        params = {"id": transaction.id.hex(), "timeout_ms": 50}
        assert (await served.call("tx.wait", params))["result"]["state"] == "pending"
        look_up = served.backend.transaction

        async def slower_than_the_wait(id):
            await trio.sleep(2 * params["timeout_ms"] / 1000)
            return await look_up(id)

        served.backend.transaction = slower_than_the_wait
        assert (await served.call("tx.wait", params))["result"]["state"] == "pending"
        unknown = {"id": "00" * 32, "timeout_ms": 50}
        assert await served.refusal("tx.wait", unknown) == (-32000, "unknown_transaction")
        unbounded = {"id": "00" * 32, "timeout_ms": 3_600_000}
        assert await served.refusal("tx.wait", unbounded) == (-32602, "params_invalid")


async def test_refused_transactions_keep_their_codes() -> None:
    async with serving() as served:
        good = transfer(served.backend)
        broken = good.raw[:-1] + bytes((good.raw[-1] ^ 1,))
        gap = {"raw": transfer(served.backend, nonce=7).raw.hex()}
        assert await served.refusal("tx.submit", gap) == (-32001, "nonce_gap")
        for raw, code in [
            (broken.hex(), "signature_invalid"),
            ("00", "schema_mismatch"),
            ("ff" * 10, "cbor_malformed"),
        ]:
            assert await served.refusal("tx.submit", {"raw": raw}) == (-32000, code)


async def test_blocks_by_height_hash_and_range() -> None:
    async with serving() as served:
        transaction = transfer(served.backend)
        await submit(served, transaction)
        await served.backend.finalize()
        await served.backend.finalize()
        last = (await served.call("block.get"))["result"]
        assert last["header"]["height"] == 2
        assert (last["transactions"], last["outcome"]) == (None, None)
        params = {"height": 1, "transactions": True, "outcome": True}
        first = (await served.call("block.get", params))["result"]
        assert first["transaction_ids"] == [transaction.id.hex()]
        assert first["transactions"][0]["body"]["nonce"] == 0
        assert first["outcome"]["receipts"][0]["code"] == "ok"
        assert (await served.call("block.get", {"hash": first["hash"]}))["result"] == {
            **first,
            "transactions": None,
            "outcome": None,
        }
        summaries = (await served.call("block.range", {"first": 1}))["result"]
        assert [each["header"]["height"] for each in summaries] == [1, 2]
        assert [each["transactions"] for each in summaries] == [1, 0]
        assert await served.refusal("block.get", [99]) == (-32000, "unknown_block")
        assert await served.refusal("block.get", {"hash": "00" * 32}) == (-32000, "unknown_block")
        both = {"hash": "00" * 32, "height": 1}
        assert await served.refusal("block.get", both) == (-32602, "params_invalid")
        assert await served.refusal("block.range", [1, 101]) == (-32602, "params_invalid")


async def test_job_submit_takes_jobs_only() -> None:
    async with serving() as served:
        raw = transfer(served.backend).raw.hex()
        assert await served.refusal("job.submit", [raw]) == (-32000, "action_wrong")
        assert await served.refusal("learn.submit", [raw]) == (-32000, "action_wrong")
        job = SubmitJob(JobKind.EVALUATE, (cid_of(b"x"),), b"", Amount(AIOS), 10)
        first, signed = (
            sign_action(
                ALICE,
                served.backend.chain_id,
                GENESIS.params,
                job,
                nonce=0,
                expires=Height(9),
                fee=Amount(fee),
            )
            for fee in (AIOS, 2 * AIOS)
        )
        assert (await served.call("job.submit", [first.raw.hex()]))["result"] == first.id.hex()
        instead = {"raw": signed.raw.hex(), "replaces": first.id.hex()}
        assert (await served.call("job.submit", instead))["result"] == signed.id.hex()
        assert await served.refusal("job.get", [signed.id.hex()]) == (-32000, "unknown_job")
        await served.backend.finalize()
        view = (await served.call("job.get", [signed.id.hex()]))["result"]
        assert view["specification"]["kind"] == "evaluate"
        assert (await served.call("job.list"))["result"] == [view]
        assert (await served.call("job.list", {"after": signed.id.hex()}))["result"] == []


async def test_blobs_inside_json_and_as_bodies() -> None:
    async with serving() as served:
        small, large = b"small", bytes(range(256)) * 4 * 2048
        cid = (await served.call("blob.put", [base64.b64encode(small).decode()]))["result"]
        assert cid == format_cid(cid_of(small))
        assert (await served.call("blob.get", [cid]))["result"] == base64.b64encode(small).decode()
        stored = await served.http.put("/blob", content=large)
        assert stored.json() == {"cid": format_cid(cid_of(large)), "bytes": len(large)}
        assert (await served.http.get(f"/blob/{stored.json()['cid']}")).content == large
        assert (await served.call("blob.has", [stored.json()["cid"]]))["result"] is True
        assert len(large) > SMALL_BLOB_BYTES_MAX
        too_large = await served.refusal("blob.get", [stored.json()["cid"]])
        assert too_large == (-32000, "blob_too_large")
        absent = format_cid(cid_of(b"absent"))
        assert await served.refusal("blob.get", [absent]) == (-32001, "blob_unavailable")
        assert (await served.http.get(f"/blob/{absent}")).status_code == 404
        assert (await served.http.get("/blob/nonsense")).json()["error"]["data"]["code"] == (
            "cid_malformed"
        )
        assert await served.refusal("blob.put", ["%%%"]) == (-32000, "base64_malformed")


async def test_short_listings_have_pages_too() -> None:
    async with serving() as served:
        backend = served.backend
        for key in (ALICE, WORKER, VALIDATOR):
            await register_worker(backend, key)
        known = tuple(
            PeerView(f"16Uiu{n}", "/ip4/127.0.0.1/tcp/4001", None, True, None, None)
            for n in (3, 1, 2)
        )

        async def listing() -> Any:
            return known

        backend.peers = listing  # type: ignore[method-assign]
        async with Client(served.url) as client:
            first = await client.workers(limit=2)
            rest = await client.workers(after=first[-1].address, limit=2)
            ordered = sorted(key.address for key in (ALICE, WORKER, VALIDATOR))
            assert [each.address for each in (*first, *rest)] == ordered
            assert await client.workers(after=rest[-1].address) == ()
            (validator,) = await client.validators()
            assert await client.validators(after=validator.address) == ()
            assert [each.peer_id for each in await client.peers("16Uiu1", 1)] == ["16Uiu2"]
        refused = await served.call("worker.list", {"limit": 0})
        assert refused["error"]["data"]["code"] == "params_invalid"


async def test_listings_of_the_past_are_asked_for_by_height() -> None:
    async with serving() as served:
        await register_worker(served.backend)
        (task,) = await served.backend.act((ALICE, TASK))
        await served.backend.finalize()
        for name, params in [
            ("worker.list", {}),
            ("learn.list", {}),
            ("learn.rounds", {"task": task.hex()}),
        ]:
            assert (await served.call(name, {**params, "height": 3}))["result"]
            past = await served.call(name, {**params, "height": 0})
            assert past.get("result") == [] or past["error"]["data"]["code"] == "unknown_task"
        for name in ("validator.list", "job.list", "committee.get"):
            assert "result" in await served.call(name, {"height": 0})
            assert await served.refusal(name, {"height": 9}) == (-32000, "unknown_block")


async def test_closed_jobs_are_listed_apart() -> None:
    async with serving() as served, Client(served.url) as client:
        backend = served.backend
        await register_worker(backend, capacity=1)
        order = SubmitJob(JobKind.EVALUATE, (cid_of(b"x"),), b"", Amount(AIOS), 8)
        (delivered,) = await backend.act((ALICE, order))
        await backend.finalize()
        digest = input_digest(order.inputs, order.arguments)
        receipt = JobReceipt(delivered, 0, ZERO_HASH, digest, ZERO_HASH, cid_of(b"y"), 1)
        await backend.act((WORKER, SubmitReceipt(receipt)))
        (missed,) = await backend.act((ALICE, order))
        while await client.jobs():
            await backend.finalize()  # until nobody delivered three times
        (waiting,) = await backend.act((ALICE, order))
        assert [view.id for view in await client.jobs()] == [waiting]
        first, second = sorted((delivered, missed))
        codes = {delivered: None, missed: "deadline_missed"}
        closed = await client.jobs(is_closed=True)
        assert [(view.id, view.code) for view in closed] == [
            (first, codes[first]),
            (second, codes[second]),
        ]
        assert [view.id for view in await client.jobs(first, is_closed=True)] == [second]
        past = {"closed": True, "height": 1}
        assert await served.refusal("job.list", past) == (-32602, "params_invalid")


async def test_a_node_pays_for_no_jobs_by_default() -> None:
    async with serving() as served:
        asked = {"task": "embed", "model": "a/b", "rows": ["a"]}
        assert (await served.refusal("job.run", asked))[1] == "jobs_off"
