"""The parts of `aios bench hub`, with a real hub and a model folder. No time is judged."""

import json
from functools import partial
from pathlib import Path

import pytest
import trio

from compute.sdk.agents import verify_answer_offline
from p2p_aios.errors import Unavailable
from p2p_aios.system.children import python_command
from testnet.demo.servers import serving, serving_agents
from testnet.ensemble.processes import find_processes
from testnet.lab.bench.hub.answers import BARE, compare_with_bare
from testnet.lab.bench.hub.chat import measure_chat
from testnet.lab.bench.hub.load import send_load
from testnet.lab.bench.scratch import only_validators, scratch_folder
from tests.compute.export.training import FEATURES, TEST, export
from tests.compute.pretrained.tiny import LLAMA, write_pretrained


@pytest.mark.slow
def test_a_hub_and_a_bare_endpoint_answer_the_same_load(tmp_path: Path) -> None:
    export(folder := tmp_path / "plans")
    rows = TEST.select([feature.name for feature in FEATURES.features]).to_pylist()
    bodies = [{"arguments": row} for row in json.loads(json.dumps(rows, default=str))]

    async def run() -> None:
        async with (
            serving_agents(layout, plan, folder) as hub,
            serving(layout, plan, "bare", python_command(BARE, folder)) as bare,
        ):
            urls = (f"{server.url}/agents/plans" for server in (hub, bare))
            figures, receipts = await compare_with_bare(*urls, bodies, 0.3)
            unknown = partial(send_load, f"{hub.url}/agents/nobody", bodies, 4, 0.3, 20)
            paced = await trio.to_thread.run_sync(unknown)
        assert figures.keys() >= {"latency_p50_ms", "answers_per_s", "bare_answers_per_s"}
        assert verify_answer_offline(receipts[-1], folder).differences == ()
        assert 1 <= len(paced.times_ms[404]) == paced.sent <= 7
        with pytest.raises(Unavailable, match="status 404"):
            paced.require(200)

    with scratch_folder(only_validators(1)) as (layout, plan):
        trio.run(run)
        assert find_processes(plan.id) == ()


@pytest.mark.slow
def test_chats_with_a_schema_are_compared_with_plain_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testnet.lab.bench.hub.chat.TURN", "{0}")
    monkeypatch.setattr("testnet.lab.bench.hub.chat.TOKENS_MAX", 16)
    folder = write_pretrained(tmp_path / "tiny", LLAMA | {"max_position_embeddings": 1024})
    figures = trio.run(measure_chat, folder)
    assert figures["schema_tokens"] == figures["chat_tokens"]
    assert figures["schema_ratio"] > 0
