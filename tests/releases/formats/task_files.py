"""Describes the keys of task files.

No dataclass lists them. So the reader gets whole files, and then each without one of its keys.
"""

import json
import tempfile
import tomllib
from collections.abc import Iterator
from pathlib import Path

import cbor2

from compute.planning.taskfile import read_task
from compute.planning.tasktext import example_task
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from tests.releases.formats import source
from tests.releases.formats.lock import Entry, Section, listing

_FEATURES = {
    "version": 1,
    "label": {"type": "ClassLabel", "name": "y", "classes": ["no", "yes"]},
    "features": [
        {"type": "NumberFeature", "name": "x", "center": "0", "scale": "1", "marks_missing": False}
    ],
    "missing": [],
    "clip": 8,
}
TASK_BLOBS = {
    "base.bin": cbor2.dumps([1, 1, 6, bytes(24)]),
    "test.bin": cbor2.dumps([1, 1, 2, bytes(8), bytes(4)]),
    "features.json": json.dumps(_FEATURES).encode(),
    "test.csv": b"x;y\n1;no\n2;yes\n",
}
_TASK = """\
rounds = 2
budget = "10"
bond = "1"
seats = 4
updates_min = 1
update_limit = 8
momentum = 0
commit_blocks = 60
reveal_blocks = 20
attest_blocks = 40
examiners = []
model.kind = "linear"
model.layers = [2, 2]
model.activation = "relu"
model.module = ""
model.size = 0
plan.epochs = 1
plan.batch = 1
plan.learning_rate = 0.5
aggregation.rule = "mean"
aggregation.preparations = []
aggregation.hostile = 0
aggregation.bucket_size = 1
aggregation.clip_norm = 0
data.datasets = ["3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f"]
data.purpose = "research"
data.promises = []
"""
_CID = format_cid(cid_of(b""))
TASK_FILES = {
    "files": _TASK + 'base_file = "base.bin"\ntest_shard_file = "test.bin"\n',
    "CIDs": _TASK + f'base = "{_CID}"\ntest_shard = "{_CID}"\ntest_rows = 1\n',
}
_SITES = [format_address(bytes([site]) * 20) for site in range(1, 5)]
_WITH_ROWS = ", ".join(f'{{ address = "{site}", rows = 500 }}' for site in _SITES)
_TABLE = """\
rounds = 2
budget = "10"
features = "features.json"
test_file = "test.csv"
model.kind = "linear"
model.layers = [1, 2]
plan.epochs = 1
plan.batch = 500
plan.learning_rate = 0.5
"""
SECOND_TASK_FILES = {
    "a table": f"""{_TABLE}\
name = "loans"
patience = 1
rule = "mean"
mitigation = "none"
contributors = {_SITES}
policies = {_SITES[:1]}
policy_gas = 1000000
test_reading.separator = ";"
model.objective = "classification"
plan.optimizer = "sgd"
plan.momentum = 0.5
plan.weight_decay = 0.001
plan.schedule = "cosine"
protection.clip = 1
protection.noise = 1
""",
    "masks": f"""{_TABLE}\
seats = 4
contributors = [{_WITH_ROWS}]
masking.groups = 1
masking.colluders = 1
masking.dropouts = 1
protection.epsilon = 1
protection.delta = 0.000001
""",
    "a protection as text": _TABLE + 'protection = "epsilon=1,delta=1e-6,clip=1"\n',
}
"""Those of `learning` 2."""
UNTRIED = {"base_folder", "function", "lora_layers", "lora_rank", "start_from"}
"""Keys that need PyTorch, a pretrained model or a node. The reader or a family must name them."""


def describe_task_files() -> dict[str, Section]:
    tasks = TASK_FILES | SECOND_TASK_FILES
    named = source.constants(str, within=read_task.__module__.rpartition(".")[0])
    named += source.constants(str, within="compute.families")
    return {
        **{f"settings of a task with {way}": _try_task(task) for way, task in tasks.items()},
        "settings of a task with other models": listing(sorted(UNTRIED.intersection(named))),
        "settings of the example task": listing(_keys(tomllib.loads(example_task()))),
    }


def _keys(table: dict, prefix: str = "") -> Iterator[str]:
    for key, value in sorted(table.items()):
        yield from _keys(value, f"{prefix}{key}.") if isinstance(value, dict) else [prefix + key]


def _try_task(task: str) -> Section:
    lines = set(task.splitlines())
    if refusal := _refuse_task(lines):
        return {"is read": Entry(f"no, {refusal}")}
    keys = {line.split()[0]: Entry("", bool(_refuse_task(lines - {line}))) for line in lines}
    return {"is read": Entry("yes"), **dict(sorted(keys.items()))}


def _refuse_task(lines: set[str]) -> str | None:
    with tempfile.TemporaryDirectory() as folder:
        for name, blob in TASK_BLOBS.items():
            Path(folder, name).write_bytes(blob)
        file = Path(folder, "task.toml")
        file.write_text("\n".join(sorted(lines)))
        try:
            read_task(file)
        except Invalid as refusal:
            return refusal.message
    return None
