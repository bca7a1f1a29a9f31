"""Asks a real hub for the receipts that began with 0.15.0, and trains models of typed columns."""

import datetime as dt
import json
import shutil
import tempfile
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import httpx
import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from compute.pretrained.api import Dialect
from tests.compute.batch.local_runs import TOOL
from tests.compute.pretrained.decoders import CONFIGS
from tests.compute.pretrained.dialect_models import open_dialect
from tests.compute.pretrained.gguf_decoders import write_decoder
from tests.compute.pretrained.tiny import LLAMA, write_pretrained
from tests.compute.pretrained.tuning import chat
from tests.hub.thinkers import ALWAYS, SWITCHED, write_thinker
from tests.jobs.test_last_token import write_embedder
from tests.onnx_models.applying import save
from tests.onnx_models.encoders import write_encoder, write_reranker
from tests.releases.extended.stored import REASONED, SAID, working_with_bases
from tests.releases.packing import pack
from tests.releases.trained.hub import ANSWER_S_MAX, call
from tests.releases.trained.user import aios, running
from tests.releases.trained.uses import PREDICTIONS, run_command

THINKERS = {"always": ALWAYS, "switched": SWITCHED}
FOLDERS = ("qwen35moe", "gemma4-small")
GGUF_TYPES = {"granitemoe": "Q8_0", "gemma2": "Q4_1", "yarn": "IQ4_NL"}
SAMPLERS = {"top_k": 5, "min_p": 0.1, "repeat_penalty": 1.1, "presence_penalty": 0.5}
SAMPLERS |= {"frequency_penalty": 0.25, "repeat_last_n": 8, "logit_bias": {"7": False, "ab": 2}}
FLAGS = """(string[N] flag) => (int32[N,1,1] y) <uint8[1,2,1] w = {1, 2}, int64[1] last = {2}> {
    hot = ai.onnx.ml.OneHotEncoder<cats_strings = ["False", "True"]>(flag)
    octets = Cast<to = 2>(hot)  x = Unsqueeze(octets, last)  y = ConvInteger(x, w)}"""
LABELS = {
    "text": pa.array(["1", "2"]),
    "float": pa.array([0.5, 1.5]),
    "decimal": pa.array([Decimal("1.50"), Decimal("2.25")]),
    "date": pa.array([dt.date(2024, 1, 1), dt.date(2024, 2, 1)]),
    "time": pa.array([dt.time(8), dt.time(20, 30)]),
    "timestamp": pa.array([dt.datetime(2024, 1, 1, 8), dt.datetime(2024, 1, 1, 9)]),
}
"""Each model has its label of this type, and a duration, a period and a zone in its features."""


def freeze(target: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary).resolve()
        _write_agents(folder)
        with working_with_bases(folder):
            said = {"commands": {name: _record_model(name) for name in LABELS}}
            SAID.write_text(json.dumps(said | {"answers": _record_answers()}))
            shutil.rmtree("home/arranged", ignore_errors=True)
        pack(folder, target / REASONED)


def _write_agents(folder: Path) -> None:
    """A process remembers each base that it has opened, so none is that of another test."""
    bases, own = folder / "bases", {"max_position_embeddings": 500}
    for name, template in THINKERS.items():
        write_thinker(bases / name, template, **own)
    write_pretrained(bases / "sampled", LLAMA | own)
    write_embedder(bases / "embedder", is_bare=True, **own)
    for name in FOLDERS:
        write_pretrained(bases / name, CONFIGS[name] | own | {"hidden_size": 16})
    for name, kind in GGUF_TYPES.items():
        write_decoder(bases / f"{name}.gguf", name, kind)
    for dialect in Dialect:
        open_dialect(bases / dialect.name.lower(), dialect)
    write_encoder(folder / "own/encoder", pooling="mean_tokens", more=["Normalize"])
    write_reranker(folder / "own/reranker")
    save(FLAGS, folder / "own/flags.onnx")


def _record_model(name: str) -> dict:
    """Train it, and use it on its rows, and on those with durations in another unit."""
    hours = np.random.default_rng(0).integers(1, 200, 60)
    wait = pd.to_timedelta(hours, unit="h")
    frame = pd.DataFrame({"month": pd.period_range("2024-01", periods=4, freq="M")[hours // 51]})
    frame["at"] = pd.Timestamp("2024-01-01", tz="Asia/Tokyo") + wait
    Path("tables").mkdir(exist_ok=True)
    own, other = (f"tables/{name}-{unit}.parquet" for unit in ("ns", "s"))
    for file, unit in (own, "ns"), (other, "s"):
        rows = pa.Table.from_pandas(frame.assign(wait=wait.as_unit(unit)))
        pq.write_table(rows.append_column("y", LABELS[name].take((hours > 100) * 1)), file)
    aios(f"job run train {own} --local --label y --model linear -o models/{name}")
    lines = (
        f"verify model models/{name} --retrain {own}",
        f"model score models/{name} {other}",
        *(f"model predict models/{name} {file} -o {PREDICTIONS}" for file in (own, other)),
    )
    results = {line: run_command(line) for line in lines}
    assert not any(result["status"] for result in results.values()), results
    return results


def _record_answers() -> dict:
    """By the kind of receipt: the folder of its model, the request, and the whole answer."""
    models = (*Path().glob("bases/*"), *Path().glob("own/*"))
    agents, answers = {model.stem: str(model) for model in models}, {}
    with (
        running(f"agent serve {' '.join(agents.values())} --listen 127.0.0.1:0") as hub,
        httpx.Client(base_url=hub["url"], trust_env=False, timeout=ANSWER_S_MAX) as client,
    ):
        client.headers.update({"aios-arithmetic": "5", "aios-answers": "5"})
        for kind, agent, path, request in (*_native(), *_openai()):
            response = call(client, path, request)
            assert response["status"] == 200, (kind, response)
            asked = {"model": agents[agent], "path": path, "request": request}
            answers[kind] = asked | {"body": response["body"]}
    return answers


def _native() -> Iterator[tuple[str, str, str, dict]]:
    short = {"messages": chat("abba " * 6), "max_tokens": 6, "logprobs": 2}
    thinking = {"messages": chat("?"), "max_tokens": 16, "enable_thinking": True}
    function = TOOL["function"]
    earlier = [*chat("?", "<think>Hm</think>true"), *chat("!")]
    calling = {"messages": chat("a"), "max_tokens": 150, "tools": [function]}
    for kind, agent, skill, arguments in (
        *((f"thought: {name}", name, "chat", thinking) for name in THINKERS),
        ("no thought", "always", "chat", thinking | {"enable_thinking": False}),
        ("bounded thought", "switched", "chat", thinking | {"reasoning_budget_tokens": 1}),
        ("earlier thought", "always", "chat", thinking | {"messages": earlier}),
        ("thought and schema", "switched", "chat", thinking | {"schema": {"type": "boolean"}}),
        ("samplers", "sampled", "chat", short | SAMPLERS | {"temperature": 0.8, "seed": 5}),
        ("last token", "embedder", "embed", {"text": "abba"}),
        *((name, name, "chat", short) for name in (*FOLDERS, *GGUF_TYPES)),
        *(
            (f"call: {name}", name, "chat", calling | {"tool_choice": {"name": function["name"]}})
            for name in (dialect.name.lower() for dialect in Dialect)
        ),
        ("ONNX embedding", "encoder", "embed", {"text": "a cat sat"}),
        ("ONNX integers", "flags", "decide", {"flag": "true"}),
    ):
        yield kind, agent, f"/agents/{agent}", {"skill": skill, "arguments": arguments}


def _openai() -> Iterator[tuple[str, str, str, dict]]:
    drawn = {"max_tokens": 6, "temperature": 0.8, "seed": 5} | SAMPLERS
    thinking = {"messages": chat("?"), "reasoning_effort": "low"}
    for kind, agent, route, request in (
        ("chat: thought", "switched", "chat/completions", thinking),
        ("chat: samplers", "sampled", "chat/completions", {"messages": chat("a")} | drawn),
        ("completion: samplers", "sampled", "completions", {"prompt": "a"} | drawn),
        (
            "response: thought",
            "switched",
            "responses",
            {"input": "?", "reasoning": {"effort": "low"}},
        ),
        ("ONNX ranking", "reranker", "rerank", {"query": "cat", "documents": ["a cat", "dog"]}),
    ):
        yield kind, agent, f"/v1/{route}", request | {"model": agent}
