"""A hub on a private network says when callers need no key, and serves them all the same."""

import os
import subprocess
import time
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import httpx
import pytest
import trio

from compute.hub import server, strangers
from compute.hub.access import ApiKey
from p2p_aios.sdk import Client
from p2p_aios.solo.chain import open_solo
from p2p_aios.system.children import python_command
from p2p_aios.types.membership import MembershipParameters
from tests.hub.serving import agents_of, open_hub
from tests.ledger.membership.closed import closed_editions
from tests.rpc.serving import serving
from tests.rpc.world import GENESIS, VALIDATOR

KEYS = {"shop": ApiKey("sixteen-characters")}


@asynccontextmanager
async def open_node(*, is_private=True):
    chapters = closed_editions(MembershipParameters(is_private=is_private))
    genesis = replace(GENESIS, timestamp_ms=time.time_ns() // 10**6, chapters=chapters)
    async with open_solo(genesis, VALIDATOR) as solo, serving(backend=solo) as served:
        await solo.finalize()
        yield served.url


@asynccontextmanager
async def open_client(*, is_private=True):
    async with open_node(is_private=is_private) as url, Client(url, signer=VALIDATOR) as client:
        yield client


@pytest.fixture
def warnings_of(models, caplog, monkeypatch):
    async def serve(client, **settings):
        running = []

        async def warn(*arguments):
            running.append(done := trio.Event())
            await strangers.warn_of_strangers(*arguments)
            done.set()

        monkeypatch.setattr(server, "warn_of_strangers", warn)
        async with (
            open_hub(agents_of(models, "plans"), client, **settings) as url,
            httpx.AsyncClient(trust_env=False) as http,
        ):
            status = (await http.get(f"{url}/v1/models")).status_code
            for done in running:
                await done.wait()
        return status, [it.getMessage() for it in caplog.records if it.name == strangers.__name__]

    return serve


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"is_public": True}, "--public lets strangers in"),
        ({"is_public": True, "keys": KEYS}, "--public lets strangers in"),
        ({}, "every user of this machine and of a proxy"),
        ({"origins": ("https://shop.example",)}, "pages of https://shop.example"),
    ],
)
async def test_each_way_in_without_a_key_is_named(warnings_of, settings, words):
    async with open_client() as client:
        status, (warning,) = await warnings_of(client, **settings)
    assert status == 200
    assert warning.startswith("the network is private")
    assert words in warning


@pytest.mark.slow
async def test_the_command_warns_of_a_folder_too_and_needs_no_key_for_that(folder, tmp_path):
    async with open_node() as url, trio.open_nursery() as nursery:
        words = ("agent", "serve", str(folder), "--public", "--listen", "127.0.0.1:0", "--rpc", url)
        run = partial(trio.run_process, python_command("p2p_aios.cli.main", *words), check=False)
        home = {**os.environ, "AIOS_HOME": str(tmp_path)}
        hub, told = await nursery.start(partial(run, env=home, stderr=subprocess.PIPE)), b""
        with trio.fail_after(100):
            async for piece in hub.stderr:
                if b"--public lets strangers in" in (told := told + piece):
                    break
        assert b"--public lets strangers in" in told
        assert hub.poll() is None
        nursery.cancel_scope.cancel()


async def test_keys_or_an_open_network_need_no_warning(warnings_of):
    async with open_client() as client:
        assert await warnings_of(client, keys=KEYS) == (401, [])
    async with open_client(is_private=False) as client:
        assert await warnings_of(client, is_public=True) == (200, [])
