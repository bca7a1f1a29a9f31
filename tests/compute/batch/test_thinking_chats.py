"""A batch has thoughts and samplers in version 5 of its task."""

import json
from dataclasses import replace

import trio

from compute.batch.api import read_record
from compute.sdk.batches import open_batch
from compute.verify.batch import verify_job
from tests.compute.batch.local_runs import chat_line, run_file, write_chats
from tests.hub.thinkers import ALWAYS, write_thinker


def test_a_thought_is_written_and_verified(tmp_path):
    model, out = str(write_thinker(tmp_path / "always", ALWAYS)), tmp_path / "out.jsonl"
    lines = chat_line("a", max_tokens=20), chat_line("b", max_tokens=20, logit_bias={"m": False})
    source = write_chats(tmp_path / "in.jsonl", *lines)
    with open_batch("chat", source, model, out) as batch:
        batch.run_here()
    first, second = (json.loads(line)["response"]["body"] for line in out.read_text().splitlines())
    said = {"role": "assistant", "content": "true", "refusal": None, "reasoning_content": "Hm"}
    assert first["choices"][0]["message"] == said
    assert second["choices"][0]["message"]["reasoning_content"].startswith("Hff")
    assert read_record(out).spec.engine.task_version == 5
    assert not trio.run(verify_job, None, out).differences
    out.write_text(out.read_text().replace('"Hm"', '"Ah"'))
    assert trio.run(verify_job, None, out).differences

    run_file(source, older := tmp_path / "older.jsonl", replace(batch.task, version=4))
    first, second = map(json.loads, older.read_text().splitlines())
    assert first["response"]["body"]["choices"][0]["message"]["content"] == "Hm</think>\ntrue"
    assert second["error"]["code"] == "unsupported_parameter"
