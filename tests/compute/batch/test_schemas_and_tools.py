"""Chats of a batch in versions 3 and 4 of answers."""

import json
from dataclasses import replace

import pytest

from compute.batch.api import choose_model, read_entries, rebuild_results
from compute.batch.parts import encode_results
from compute.batch.tasks.chat import write_response
from tests.compute.batch.local_runs import ACTING, TOOL, chat_line, run_file, write_chats
from tests.compute.batch.test_calculating import results_of
from tests.compute.pretrained.tiny import LLAMA, write_pretrained


@pytest.fixture(scope="module", params=[3, 4])
def chosen(request, tmp_path_factory):
    config = LLAMA | {"max_position_embeddings": 2048}
    task = choose_model("chat", write_pretrained(tmp_path_factory.mktemp("chat"), config))
    return replace(task, version=request.param)


def test_json_and_calls_reach_the_output_and_come_back(chosen, tmp_path):
    source, out = write_chats(tmp_path / "in.jsonl", *ACTING.values()), tmp_path / "out.jsonl"
    questions, results, notes = run_file(source, out, chosen)
    lines = {line["custom_id"]: line for line in map(json.loads, out.read_text().splitlines())}
    assert lines.pop("bad schema")["error"]["code"] == "schema_unsupported"
    assert len(questions) == len(lines)

    bodies = {name: line["response"]["body"] for name, line in lines.items()}
    assert [*json.loads(bodies["schema"]["choices"][0]["message"]["content"])] == ["z", "a"]
    (choice,) = bodies["forced"]["choices"]
    (call,) = choice["message"]["tool_calls"]
    assert (choice["finish_reason"], call["function"]["name"]) == ("tool_calls", "f")
    assert [name for name, body in bodies.items() if "tools_unused" in body] == ["auto"]
    assert "rows with unused tools: 1." in notes[0]

    assert rebuild_results(chosen, [*read_entries(out)][1:-1], ".jsonl") == results
    for question, result in zip(questions, results, strict=True):
        assert len(encode_results([result])) <= chosen.estimate_result_bytes(question)
    assert results_of(chosen, [*map(json.loads, questions)]) == results


def test_a_tool_with_a_bad_schema_is_not_sent(chosen, tmp_path):
    parameters = {"type": "object", "properties": {"a": {"pattern": "("}}, "required": ["a"]}
    tool = TOOL | {"function": {"name": "f", "parameters": parameters}}
    line = chat_line("a", tools=[tool], tool_choice="required")
    out = tmp_path / "out.jsonl"
    assert run_file(write_chats(tmp_path / "in.jsonl", line), out, chosen)[0] == []
    assert json.loads(out.read_text())["error"]["code"] == "schema_unsupported"


@pytest.mark.parametrize("calls", [[], 1, "a", [1], [{}], [{"arguments": {}, "name": "f"}]])
def test_impossible_calls_are_no_answer(calls):
    output = {"finish_reason": "tool_calls", "input_tokens": 1, "output_tokens": 1, "text": ""}
    value = json.dumps(output | {"tool_calls": calls}, separators=(",", ":")).encode()
    assert write_response(value, "id", "model") is None
