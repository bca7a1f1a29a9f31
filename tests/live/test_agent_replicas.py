"""The machines of a real Ray cluster run a hub's GGUF or ONNX file, and give the same answer."""

import json
import subprocess
import sys

import pytest

from compute.answers.api import Engine
from compute.hub.following import open_served_base
from p2p_aios.system.children import child_environment
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.compute.pretrained.gguf_models import LLAMA, write_gguf
from tests.hub.onnx_files import write_onnx_files
from tests.live.raylets import two_machines

pytestmark = [pytest.mark.slow, pytest.mark.large]
ASKING = """
import sys
from pathlib import Path
from compute.answers.drafts.api import open_draft
from compute.hub.following import open_served_base
from compute.hub.replicas import count_machines, open_replica
from p2p_aios.types.answers import ModelQuestion, Skill

address, token, file, skill, input, draft = sys.argv[1:]
count_machines(address, Path(token))
engine = open_replica(open_served_base(file).model, open_draft(draft) if draft else None)
step = engine.step({0: ModelQuestion(Skill[skill], input.encode())}).get(0)
while not (step and step.require().digest):
    step = engine.step({}).get(0)
print(type(engine).__name__, step.digest.hex())
"""


@pytest.fixture(scope="module")
def cluster():
    with two_machines() as started:
        yield started


def check_replica(cluster, file, skill, arguments, draft=""):
    input = json.dumps(arguments)
    here = Engine(open_served_base(str(file)).model).answer(ModelQuestion(skill, input.encode()))
    words = [cluster.address, cluster.token_file, file, skill.name, input, draft]
    command = [sys.executable, "-c", ASKING, *words]
    printed = subprocess.check_output(command, text=True, env=child_environment())
    assert f"_RemoteEngine {here.digest.hex()}" in printed


def test_a_replica_answers_from_a_gguf_file(cluster, tmp_path):
    chat = {"messages": [{"role": "user", "content": "a"}], "max_tokens": 3}
    check_replica(cluster, write_gguf(tmp_path / "tiny.gguf"), Skill.CHAT, chat)


def test_a_replica_gives_the_same_answer_with_a_draft_model(cluster, tmp_path):
    chat = {"messages": [{"role": "user", "content": "a"}], "max_tokens": 20}
    large = write_gguf(tmp_path / "large.gguf", LLAMA | {"num_hidden_layers": 4})
    check_replica(cluster, large, Skill.CHAT, chat, write_gguf(tmp_path / "small.gguf"))


def test_a_replica_answers_from_an_onnx_model_without_its_tokenizer(cluster, tmp_path):
    write_onnx_files(tmp_path)
    text = {"text": "bad", "text_tokens": {"input_ids": [2]}}
    check_replica(cluster, tmp_path / "moods", Skill.DECIDE, text)
