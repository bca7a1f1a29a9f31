"""No client lets a token or a key leave its machine unencrypted."""

import pytest

from compute.sdk.hub_client import HubClient
from p2p_aios.bitcoin import core
from p2p_aios.codec.url import complete_url
from p2p_aios.errors import Invalid
from p2p_aios.node.config import RpcSection
from p2p_aios.sdk import Client
from p2p_aios.sdk.socket import open_socket
from p2p_aios.system import addresses, tls
from tests.rpc.serving import serving
from tests.rpc.test_rpc_sign_in import GIFT, public
from tests.rpc.world import ALICE

SECRET = "a-secret-of-24-characters"
OWN = "192.0.2.7"


@pytest.fixture(autouse=True)
def machine(monkeypatch):
    monkeypatch.setattr(addresses, "list_addresses", lambda: [OWN])
    for name in ("http_proxy", "HTTP_PROXY", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.parametrize("open_client", [Client, HubClient])
@pytest.mark.parametrize(
    "host", ["node.invalid", "localhost.invalid", "192.0.2.8", "[2001:db8::1]"]
)
def test_a_client_with_a_secret_needs_tls_for_another_machine(open_client, host):
    with pytest.raises(Invalid, match=r"tls_required.*write https://") as caught:
        open_client(f"http://{host}:8645", SECRET)
    assert SECRET not in str(caught.value)
    open_client(f"https://{host}:8645", SECRET)
    open_client(f"http://{host}:8645")


def test_this_machine_needs_no_tls_unless_a_proxy_is_on_the_way(monkeypatch):
    for host in ("localhost", "127.0.0.9", "[::1]", "0.0.0.0", OWN):
        Client(f"http://{host}:8645", SECRET)
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:3128")
    Client("http://127.0.0.1:8645", SECRET)
    with pytest.raises(Invalid, match="tls_required"):
        Client(f"http://{OWN}:8645", SECRET)


async def test_without_tls_a_client_reads_but_shows_and_gets_no_token(monkeypatch, tmp_path):
    monkeypatch.setattr(tls, "is_this_machine", lambda _: False)
    async with serving(public()) as served, Client(served.url, signer=ALICE) as client:
        assert (await client.status()).height == 0
        with pytest.raises(Invalid, match=r"tls_required.*your sign-in"):
            await client.send(ALICE, GIFT)
        with pytest.raises(Invalid, match="tls_required"):
            async with open_socket(served.url, SECRET):
                pass
        with pytest.raises(Invalid, match=r"tls_required.*cookie"):
            core.call(None, served.url, tmp_path / "cookie", "getblockcount")


def test_a_bare_host_beyond_loopback_stands_for_https():
    assert complete_url("node.invalid:8645") == "https://node.invalid:8645"
    assert complete_url("[::1]:8645") == "http://[::1]:8645"
    assert complete_url("http://node.invalid/") == "http://node.invalid"


def test_a_node_that_listens_under_a_name_is_called_by_its_address(monkeypatch):
    monkeypatch.setattr(addresses.socket, "getaddrinfo", lambda *_, **__: [(0, 0, 0, "", (OWN, 0))])
    Client(RpcSection("node.invalid:8645").local_url, SECRET)
