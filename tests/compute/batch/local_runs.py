"""Small batches from file to file."""

import json
from dataclasses import replace

import numpy as np

from compute.batch.blocks import gather_rows
from compute.batch.calculating import answer_rows, make_task
from compute.batch.files import pair_blocks, read_rows, write_blocks
from compute.batch.record import ReadingOptions
from compute.export.model import AllowedFamily, TrainedModel
from compute.features.encoding import stamp_features
from compute.formats.trained.model import TrainedFolder
from p2p_aios.types.model import ModelKind, ModelSpec, count_parameters

PLAIN = ReadingOptions()


def predictor(features):
    features, spec = stamp_features(features), ModelSpec(ModelKind.MLP, (features.width, 8, 2))
    weights = np.random.default_rng(0).integers(-(2**23), 2**23, count_parameters(spec), np.int32)
    model = TrainedFolder.of(TrainedModel(features, AllowedFamily(spec), weights))
    return make_task("predict", 2, replace(model, format="trained"))


def run_file(source, out, chosen, options=PLAIN, fakes=()):
    """Returns the questions, their results, and the notes. fakes: results by their place."""
    notes = []
    rows = list(read_rows(source, chosen, options, notes.append))
    questions = [row.question for row in rows if row.question]
    results = answer_rows(chosen.spec, chosen.blobs, questions, None)
    results = [dict(fakes).get(place, own) for place, own in enumerate(results)]
    blocks = gather_rows((row.error or row.question, row.kept) for row in rows)
    write_blocks(out, chosen, options, pair_blocks(blocks, [results]))
    return questions, results, notes


def chat_line(name, text="hi", **more):
    body = {"model": "any", "messages": [{"role": "user", "content": text}], "max_tokens": 3}
    head = {"custom_id": name, "method": "POST", "url": "/v1/chat/completions"}
    return json.dumps(head | {"body": body | more})


def write_chats(path, *lines):
    path.write_text("".join(f"{line}\n" for line in lines))
    return path


def _format(schema):
    return {"type": "json_schema", "json_schema": {"name": "answer", "schema": schema}}


_SCHEMA = {
    "type": "object",
    "properties": {"z": {"type": "boolean"}, "a": {"enum": [1, 2]}},
    "required": ["z", "a"],
    "additionalProperties": False,
}
TOOL = {"type": "function", "function": {"name": "f", "parameters": _SCHEMA}}
_CALL = {"id": "1", "type": "function", "function": {"name": "f", "arguments": "{}"}}
_TURNS = [
    {"role": "user", "content": "hi"},
    {"role": "assistant", "content": None, "tool_calls": [_CALL]},
    {"role": "tool", "tool_call_id": "1", "content": "3"},
]
_FORCED = {"type": "function", "function": {"name": "f"}}
_BODIES = {
    "auto": {"tools": [TOOL], "tool_choice": "auto"},
    "schema": {"response_format": _format(_SCHEMA), "max_tokens": 60},
    "forced": {"tools": [TOOL], "tool_choice": _FORCED, "max_tokens": 120},
    "result": {"messages": _TURNS},
    "bad schema": {"response_format": _format({"type": "string", "pattern": "("})},
}
ACTING = {name: chat_line(name, **body) for name, body in _BODIES.items()}
"""Lines with schemas and tools. Release 0.13.0 answers only the first."""
