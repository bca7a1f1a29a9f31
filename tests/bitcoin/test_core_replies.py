"""Each refusal of Bitcoin Core gets its reason and its own advice. The texts are those of Core."""

import json

import pytest

from p2p_aios.bitcoin.core import RESTS_S, Core, write_snapshot
from p2p_aios.errors import Invalid, Unavailable
from tests.bitcoin.core_server import PASSWORD, serve_core

REPLIES = {}
STARTING = b"Service temporarily unavailable: Loading block index\r\n", 503


def rpc_error(code, message):
    return json.dumps({"result": None, "error": {"code": code, "message": message}}).encode(), 500


@pytest.fixture(scope="module")
def url(regtest):
    with serve_core(regtest, replies=REPLIES) as served:
        yield served


@pytest.fixture
def core(url, tmp_path, monkeypatch):
    REPLIES.clear()
    monkeypatch.setattr("p2p_aios.bitcoin.core.sleep", lambda _: None)
    (tmp_path / ".cookie").write_bytes(PASSWORD)
    return Core.open(url, tmp_path / ".cookie")


@pytest.mark.parametrize(
    ("kind", "reply", "told"),
    [
        ("blockhashbyheight", (b"", 404), "start it with -rest"),
        ("blockhashbyheight", (b"", 403), "-rpcallowip"),
        ("blockhashbyheight", (b"<html>\xff", 200), "not one of Bitcoin Core"),
        ("headers", (b"<html>", 200), "not one of Bitcoin Core"),
        ("spenttxouts", (b"00ab undo not available\r\n", 404), "undo not available.*-prune"),
        ("block", (b"00ab not available (pruned data)\r\n", 404), "pruned data.*-prune"),
        ("getblock", (b"", 401), "cookie"),
        ("getblock", (b"[]", 200), "not one of Bitcoin Core"),
        ("getblock", (b'{"result": {"tx": [{}, {"vin": [{"vout": 0}]}]}}', 200), "undo_missing"),
        ("dumptxoutset", rpc_error(-8, "Couldn't open file"), "500: Couldn't open file"),
    ],
)
def test_a_refusal_names_its_cause(core, tmp_path, kind, reply, told) -> None:
    def use_all() -> None:
        blocks = core.headers()[-1:]
        core.tells_spent(bytes(blocks["hash"][0]))
        core.created(blocks)
        core.spent(blocks)
        write_snapshot(core.url, core.cookie, tmp_path / "utxo.dat", 1)

    REPLIES[kind] = [reply]
    with pytest.raises(Invalid, match=told):
        use_all()


def test_a_busy_core_is_asked_again_but_not_for_ever(core) -> None:
    REPLIES["headers"] = [STARTING, (b"Work queue depth exceeded", 503)]
    REPLIES["getblock"] = [rpc_error(-28, "Verifying blocks")]
    blocks = core.headers()
    assert len(blocks) == 481
    assert len(core.spent(blocks[-20:])[1].at) > 0
    REPLIES["headers"] = [STARTING] * (len(RESTS_S) + 1)
    with pytest.raises(Unavailable, match=r"bitcoin_core_busy.*Loading block index"):
        core.headers()
