"""`aios verify answer`, after the node has pruned the blocks and states of the answer."""

import json
import shutil
from functools import partial

import pytest
import trio

from compute.sdk.agents import HubClient
from compute.sdk.models import export_model
from p2p_aios.units import AIOS
from tests.hub.serving import ROW, open_hub
from tests.hub.test_following import promote_first_of_two
from tests.ledger.governance.test_changes import promote
from tests.live.aios_here import AiosHere
from tests.node.pruning import prune_all


@pytest.fixture
def aios(chain, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    here = AiosHere({"AIOS_HOME": str(tmp_path / "home"), "AIOS_RPC": chain.url})
    return partial(trio.to_thread.run_sync, here)


async def save_answer(chain, agent, file):
    async with open_hub([agent], chain.client) as url, HubClient(url) as hub:
        receipt = (await hub.ask(agent.name, arguments=ROW)).receipt
    file.write_text(json.dumps(receipt.to_json()))


async def test_an_answer_is_verified_and_its_folder_needs_no_blobs(chain, aios, tmp_path):
    await save_answer(chain, await chain.register(bond=AIOS), tmp_path / "answer.json")
    await export_model(chain.client, 1, tmp_path / "saved")
    await prune_all(chain.solo)
    await aios("node", "checkpoint", "--out", "checkpoint.json")
    checking = "verify", "answer", "answer.json", "--recompute"
    for options in ((), ("--checkpoint", "checkpoint.json")):
        found = await aios(*checking, *options)
        assert (found["recomputed"], found["notes"], found["trace"]["rounds"]) == (True, [], 3)

    for file in [path for path in (chain.solo.blobs.root / "blobs").rglob("*") if path.is_file()]:
        file.unlink()
    shutil.copytree(tmp_path / "saved", tmp_path / "plans")  # It is found by the agent's name.
    for options in ((), ("--model", "saved", "--checkpoint", "checkpoint.json")):
        found = await aios(*checking, *options)
        assert (found["recomputed"], found["odd_values"]) == (True, [])


async def test_an_answer_of_the_daos_former_model_is_verified_with_a_note(chain, aios, tmp_path):
    await promote_first_of_two(chain)
    await aios("node", "checkpoint", "--out", "checkpoint.json")
    await save_answer(chain, await chain.register("dao/loans", bond=AIOS), tmp_path / "answer.json")
    await chain.enact(promote(2))
    await prune_all(chain.solo)
    for options in ((), ("--checkpoint", "checkpoint.json")):
        found = await aios("verify", "answer", "answer.json", "--recompute", *options)
        assert found["recomputed"]
        assert "another one since" in found["notes"][0]
