"""A hub on a private network answers nobody beyond its machine without a key."""

import os
import time
from contextlib import asynccontextmanager
from dataclasses import replace

import httpx
import pytest
import trio

from compute.hub import strangers
from compute.hub.access import ApiKey
from compute.hub.server import HubSettings, serve_hub
from p2p_aios.errors import Invalid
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
def status_of(models):
    async def serve(client, **settings):
        async with (
            open_hub(agents_of(models, "plans"), client, **settings) as url,
            httpx.AsyncClient(trust_env=False) as http,
        ):
            return (await http.get(f"{url}/v1/models")).status_code

    return serve


@pytest.mark.parametrize(
    ("settings", "option"),
    [
        ({"is_public": True}, "--public"),
        ({"is_public": True, "keys": KEYS}, "--public"),
        ({"origins": ("https://shop.example",)}, "--allow-origin"),
    ],
)
async def test_each_way_in_without_a_key_is_refused(models, settings, option):
    async with open_client() as client:
        with pytest.raises(Invalid, match=f"hub_exposed.*private, and {option}.*--api-keys"):
            await serve_hub(agents_of(models, "plans"), HubSettings(port=0, **settings), client)


@pytest.mark.slow
async def test_the_command_refuses_a_folder_too_and_needs_no_key_for_that(folder, tmp_path):
    async with open_node() as url:
        words = ("agent", "serve", str(folder), "--public", "--listen", "127.0.0.1:0", "--rpc", url)
        with trio.fail_after(200):
            ended = await trio.run_process(
                python_command("p2p_aios.cli.main", *words),
                check=False,
                env={**os.environ, "AIOS_HOME": str(tmp_path)},
                capture_stderr=True,
            )
    assert ended.returncode == 1
    assert b"[hub_exposed]" in ended.stderr


async def test_a_running_hub_stops_when_it_learns_that_the_network_is_private(models, monkeypatch):
    monkeypatch.setattr(strangers, "PAUSE_S", 0.01)
    async with open_client(is_private=False) as client, open_client() as private:
        settings = HubSettings(port=0, is_public=True)

        async def serve():
            async with trio.open_nursery() as nursery:
                await nursery.start(serve_hub, agents_of(models, "plans"), settings, client)
                monkeypatch.setattr(client, "read", private.read)

        with (
            trio.fail_after(100),
            pytest.RaisesGroup(
                pytest.RaisesExc(Invalid, match="hub_exposed"), flatten_subgroups=True
            ),
        ):
            await serve()


async def test_keys_this_machine_and_an_open_network_are_served(status_of):
    async with open_client() as client:
        assert await status_of(client, keys=KEYS, origins=("https://shop.example",)) == 401
        assert await status_of(client, origins=("http://localhost:5173",)) == 200
    async with open_client(is_private=False) as client:
        assert await status_of(client, is_public=True) == 200
