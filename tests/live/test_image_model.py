"""The published model of images with a real validator and worker: a batch, and two disputes."""

import json
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import trio

from compute.answers.receipts import read_receipt
from compute.answers.skills import canonical
from compute.hub.following import open_registered
from compute.sdk.agents import find_agent
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.units import AIOS
from testnet.ensemble.control import take_down
from testnet.folder.layout import layout_at, read_plan
from testnet.trials import study_network
from tests.compute.pretrained.tiny import DINOV2, write_image_model
from tests.hub.serving import hub_in_thread
from tests.hub.test_following import signed_again
from tests.live.aios_here import AiosHere
from tests.live.standing_testnet import Standing
from tests.live.test_batch_jobs import KEYS, working
from tests.studies.pictures import write_farms

pytestmark = pytest.mark.slow


@pytest.fixture
def net(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    base = str(write_image_model(tmp_path / "base", DINOV2 | {"patch_size": 14, "image_size": 28}))
    more = {"funds": ((KEYS[0].address, 1000 * AIOS),)}
    monkeypatch.setattr(study_network, "Wish", partial(study_network.Wish, **more))
    farms, layout = write_farms(tmp_path / "farms", 20), layout_at(tmp_path / "net")
    options = ("--base", base, "--pixels", 112, "--publish", "--keep", "net", "-o", "leaves")
    try:
        AiosHere({"AIOS_HOME": str(tmp_path / "home")})("study", "train", *farms, *options)
        yield Standing(layout, replace(read_plan(layout), batches=(base,)))
    finally:
        trio.run(take_down, layout)


def test_validators_repeat_parts_and_answers_from_their_pixels(net, tmp_path):
    assert "(20 from the cache)" in net.layout.log("worker-0").read_text()
    aios, alice = net.aios(tmp_path / "home"), load_keystore(net.layout.wallet("alice"), None)
    aios("model", "publish", "leaves", "--name", "leaves")
    predict = ("job", "run", "predict", "farms/red", "--model", "leaves")
    with working(net, 0):
        summary = aios(*predict, "-o", "bought.csv", "--yes", "--public")
    aios(*predict, "-o", "own.csv", "--local")
    assert (summary["rows"], summary["bad_rows"], summary["unaudited_parts"]) == (20, 0, 0)
    assert Path("bought.csv").read_bytes() == Path("own.csv").read_bytes()
    assert "all 20 rows follow" in aios.run("verify", "job", "bought.csv")[1]

    async def open_agent():
        async with net.client() as client:
            view = await find_agent(client, "leaves", [alice.address])
            return await open_registered(client, view, alice)

    aios("agent", "register", "leaves", "--bond", 100, "--endpoint", "http://127.0.0.1:1")
    with hub_in_thread([trio.run(open_agent)]) as url:
        asked = ("--image", "farms/red/red/0.png", "--hub", url, "--receipt", "true.json")
        aios("agent", "ask", "leaves", *asked)
    told = aios.run("verify", "answer", "true.json", "--recompute")[1]
    assert all(words in told for words in ("an image of 112 × 112 pixels", "this answer again"))
    true = read_receipt("true.json")
    output = true.output | {"decision": "pink"}
    false = signed_again(replace(true, output=output), alice, output=sha256(canonical(output)))
    Path("false.json").write_text(json.dumps(false.to_json()))
    for file, verdict in (("true.json", "dismissed"), ("false.json", "upheld")):
        assert verdict in "".join(aios.run("agent", "dispute", file, "--yes")[1:])
