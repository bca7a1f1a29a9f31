"""OpenAI's client at the node's routes and the job service, in one process and without workers."""

import gzip
import time
from functools import partial

import httpx
import openai
import pytest
import trio

from compute.service.batch_api import batches, shelf
from compute.service.course import ServedJob
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.node.config import load_config
from p2p_aios.rpc import batch_api
from p2p_aios.types.batch_api import SpendingKey
from tests.compute.serving_jobs import TOKEN, serving_jobs
from tests.live.openai_batches import chat, has_ended, lines_of, order, request, retrieve, upload

KEYS = tuple(SpendingKey(name, sha256(name.encode()), 25) for name in ("alice", "bob"))
PRICE = 10
GOOD = request("a", input="a")


@pytest.fixture
def as_alice(tmp_path, monkeypatch):
    """Runs a function with her client. Each job sets its price aside, and then waits."""

    async def wait(job):
        job._book.reserve(job._id, PRICE)
        await trio.sleep_forever()

    async def run(use, keys=KEYS, **options):
        async with serving_jobs(tmp_path, keys, **options) as url:
            http = openai.DefaultHttpxClient(trust_env=False)
            with openai.OpenAI(base_url=f"{url}/v1", api_key="alice", http_client=http) as client:
                await trio.to_thread.run_sync(use, client.with_options(max_retries=0))

    monkeypatch.setattr(ServedJob, "_run_batch", wait)
    monkeypatch.setattr(batches, "FOLLOW_S", 0.01)
    return run


def refusal(call, *arguments, **options):
    with pytest.raises(openai.APIStatusError) as caught:
        call(*arguments, **options)
    error = caught.value
    assert error.body.keys() == {"message", "type", "param", "code"}
    return f"{error.status_code} {error.code}: {error.body['message']}"


def ended(client, id):
    for _ in range(1000):
        if has_ended(client, id):
            break
        time.sleep(0.01)
    return retrieve(client, id)


def priced(client, id):
    """Wait until the job has set its price aside, which it does only after the answer."""
    for _ in range(1000):
        if retrieve(client, id).aios["cost"] == str(PRICE):
            return id
        time.sleep(0.01)
    pytest.fail("the batch has no price")


def status_at_node(client, path):
    url = str(client.base_url).removesuffix("/v1/") + path
    headers = {"authorization": f"Bearer {client.api_key}"}
    return httpx.get(url, headers=headers, trust_env=False).status_code


async def test_it_is_off_without_keys(as_alice):
    def use(alice):
        assert "jobs_off" in refusal(alice.files.list)

    await as_alice(use, keys=())


async def test_a_key_sees_only_its_own(as_alice, tmp_path):
    def use(alice):
        files = [upload(alice, GOOD) for _ in range(3)]
        batch, bob = order(alice, files[0]), alice.with_options(api_key="bob")
        assert [file.id for file in alice.files.list(limit=2)] == files[::-1]
        assert [file.id for file in alice.files.list(order="asc", purpose="batch")] == files
        assert [*bob.files.list(), *bob.batches.list()] == []
        for call in (bob.files.retrieve, bob.files.content, bob.files.delete, partial(order, bob)):
            assert "404 unknown_file" in refusal(call, files[0])
        for call in (bob.batches.retrieve, bob.batches.cancel):
            assert "404 unknown_job" in refusal(call, batch)
        rows = f"/job/{retrieve(alice, batch).aios['job']}/input"
        assert (status_at_node(alice, rows), status_at_node(bob, rows)) == (200, 404)
        for key in ("carol", TOKEN):
            assert "401 invalid_api_key" in refusal(alice.with_options(api_key=key).files.list)
        assert alice.files.content(files[0]).content == GOOD
        assert all(alice.files.delete(file).deleted for file in files)
        assert [*alice.files.list(), *tmp_path.glob("*-*/")] == []

    await as_alice(use)


@pytest.mark.parametrize("direction", ["asc", "desc"])
async def test_files_can_be_deleted_while_paging(as_alice, monkeypatch, direction):
    def use(alice):
        rounds = []
        for _ in range(2):  # Deleted files take no room.
            rounds.append(files := [upload(alice, GOOD) for _ in range(5)])
            pages = alice.files.list(limit=2, order=direction)
            deleted = [alice.files.delete(file.id).id for file in pages]
            assert deleted == (files if direction == "asc" else files[::-1])
        assert alice.files.list().data == []
        for call in (alice.files.retrieve, alice.files.content, alice.files.delete):
            assert "404" in refusal(call, files[0])
        assert "404" in refusal(alice.with_options(api_key="bob").files.list, after=files[0])
        assert "404" in refusal(alice.files.list, after=rounds[0][0])

    monkeypatch.setattr(shelf, "KEY_OBJECTS_MAX", 5)
    await as_alice(use)


async def test_a_page_can_follow_a_batch_that_is_no_longer_kept(as_alice, monkeypatch):
    def use(alice):
        first, second = (order(alice, upload(alice, GOOD)) for _ in range(2))
        page = alice.batches.list(limit=1)
        alice.batches.cancel(second)
        while len(alice.batches.list().data) > 1:
            time.sleep(0.01)
        assert [batch.id for batch in page] == [second, first]

    monkeypatch.setattr(batches, "KEPT_S", -1)
    await as_alice(use)


async def test_a_key_opens_nothing_else_of_a_private_network(as_alice):
    def use(alice):
        order(alice, upload(alice, GOOD))
        assert status_at_node(alice, "/ready") == 401

    await as_alice(use, is_private=True)


async def test_bad_files_and_parameters_make_no_batch(as_alice, tmp_path):
    def use(alice):
        for content, words in (
            (GOOD + request("b", model="other"), "request 2: a batch has one `model`"),
            (GOOD + chat("b"), "request 2: `method` must be POST, and `url`"),
            (GOOD + GOOD, "duplicate_custom_id"),
            (GOOD + b"{\n", "row_malformed"),
            (request(None), "`custom_id` is missing"),
            (request("a", model=7), "must name a `model`"),
            (request("a", encoding_format="int8"), "encoding_format"),
            (request("a", colour="red"), "colour"),
            (b"", "data_file_malformed"),
            (b"text\na\n", "JSON Lines"),
            (b"[" + GOOD + b"]", "JSON Lines, with one request in each line"),
            (gzip.compress(b"a\n" * (33 << 20), 1), "too_large"),
            *(
                (request("a", model=name), "model_not_found")
                for name in ("/models/encoder", "../encoder", "a/b", "ab" * 32)
            ),
        ):
            told = refusal(order, alice, upload(alice, content))
            assert words in told
            assert str(tmp_path) not in told
        file, expiry = upload(alice, GOOD), {"anchor": "created_at", "seconds": 3600}
        for name, value in (
            ("endpoint", "/v1/responses"),
            ("completion_window", "1h"),
            ("metadata", {"a": 1}),
            ("output_expires_after", expiry),
        ):
            assert name in refusal(order, alice, file, **{name: value})
        create = partial(alice.files.create, file=GOOD)
        assert "purpose" in refusal(create, purpose="fine-tune")
        assert "expires_after" in refusal(create, purpose="batch", expires_after=expiry)
        assert "limit" in refusal(alice.batches.list, limit=101)
        assert alice.batches.list().data == []

    await as_alice(use)


async def test_a_key_pays_once_and_within_its_limit(as_alice):
    def use(alice):
        file, bob = upload(alice, GOOD), alice.with_options(api_key="bob")
        first = priced(alice, order(alice, file))
        assert order(alice, file) == first
        priced(alice, order(alice, file, metadata={"run": "2"}))
        third = ended(alice, order(alice, file, metadata={"run": "3"}))
        assert (third.status, third.errors.data[0].code) == ("failed", "jobs_limit_reached")
        his = priced(bob, order(bob, upload(bob, GOOD)))
        assert bob.batches.cancel(his).aios["cost"] == str(PRICE)
        assert alice.batches.cancel(first).status == "cancelling"
        assert ended(alice, first).cancelled_at
        assert order(alice, file, extra_headers={"x-stainless-retry-count": "1"}) == first
        assert order(alice, file) != first

    await as_alice(use)


async def test_others_order_while_a_file_is_checked(as_alice, monkeypatch):
    def use(alice):
        bob, check = alice.with_options(api_key="bob", timeout=10), batches.check_requests

        def check_after_bob(*arguments):
            monkeypatch.setattr(batches, "check_requests", check)
            order(bob, upload(bob, GOOD))
            return check(*arguments)

        monkeypatch.setattr(batches, "check_requests", check_after_bob)
        assert "503 overloaded" in refusal(order, alice, upload(alice, GOOD))
        assert (len(alice.batches.list().data), len(bob.batches.list().data)) == (0, 1)

    monkeypatch.setattr("compute.service.desk.OPEN_JOBS_MAX", 1)
    await as_alice(use)


async def test_an_expired_batch_lists_its_requests_as_errors(as_alice, monkeypatch):
    def use(alice):
        batch = ended(alice, order(alice, upload(alice, GOOD)))
        assert (batch.output_file_id, batch.request_counts.failed) == (None, 1)
        line = lines_of(alice, batch.error_file_id)["a"]
        assert (line["response"], line["error"]["code"]) == (None, "batch_expired")

    monkeypatch.setattr(batches, "WINDOW_S", 0)
    await as_alice(use)


async def test_a_file_in_chunks_gets_no_room_by_its_stated_length(as_alice):
    def use(alice):
        headers = {"transfer-encoding": "chunked", "content-length": "1"}
        asked = {"file": ("requests.jsonl", GOOD), "purpose": "batch", "extra_headers": headers}
        assert "jobs_storage_full" in refusal(alice.files.create, **asked)

    await as_alice(use)


async def test_time_and_room_are_bounded(as_alice, monkeypatch):
    def use(alice):
        file = upload(alice, GOOD)
        with monkeypatch.context() as patch:
            patch.setattr(batches, "WINDOW_S", 0)
            patch.setattr(shelf, "KEPT_S", -1)
            assert ended(alice, order(alice, file)).status == "expired"
            assert "404" in refusal(alice.files.retrieve, upload(alice, GOOD))
        order(alice, file)
        assert "429" in refusal(order, alice, file, metadata={"run": "2"})
        assert "batch_storage_full" in refusal(upload, alice, GOOD)
        assert "413" in refusal(upload, alice, GOOD + b"\n")
        alice.files.delete(file)
        upload(alice, GOOD)

    monkeypatch.setattr(batches, "KEY_OPEN_BATCHES_MAX", 1)
    monkeypatch.setattr(shelf, "KEY_BYTES_MAX", 3 * len(GOOD) + 8)
    monkeypatch.setattr(batch_api, "FILE_BYTES_MAX", len(GOOD))
    await as_alice(use)


@pytest.mark.parametrize(
    "keys",
    [
        '[{name = "a", key = "secret-secret-secret"}]',
        '[{name = "a", key = "secret", limit = "1"}]',
        '[{name = "a", key = "secret secret secret", limit = "1"}]',
        f'[{{name = "a", key = "{TOKEN}", limit = "1"}}]',
        '["secret-secret-secret"]',
        '"secret-secret-secret"',
    ],
)
def test_a_key_needs_a_limit_and_a_secret_of_its_own(keys, tmp_path):
    (tmp_path / "config.toml").write_text(
        'node = {genesis = "g", data = "d", peer_key = "p"}\n'
        'network.listen = "/ip4/127.0.0.1/tcp/1"\n'
        f'rpc.token = "{TOKEN}"\n'
        f'jobs = {{key = "j", limit = "1", api_keys = {keys}}}\n'
    )
    with pytest.raises(Invalid, match=r"jobs\.api_keys") as caught:
        load_config(tmp_path / "config.toml")
    assert "secret" not in caught.value.message
