"""The machines of a real Ray cluster find a hub's GGUF file, and give the same answer."""

import json
import subprocess
import sys

import pytest

from compute.answers.api import Engine
from compute.hub.following import open_served_base
from p2p_aios.system.children import child_environment
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.compute.pretrained.gguf_models import write_gguf
from tests.live.raylets import two_machines

pytestmark = [pytest.mark.slow, pytest.mark.large]
ASKING = """
import sys
from pathlib import Path
from compute.hub.following import open_served_base
from compute.hub.replicas import count_machines, open_replica
from p2p_aios.types.answers import ModelQuestion, Skill

address, token, file, chat = sys.argv[1:]
count_machines(address, Path(token))
engine = open_replica(open_served_base(file).model)
step = engine.step({0: ModelQuestion(Skill.CHAT, chat.encode())}).get(0)
while not (step and step.require().digest):
    step = engine.step({}).get(0)
print(type(engine).__name__, step.digest.hex())
"""


def test_a_replica_answers_from_a_gguf_file(tmp_path):
    file = str(write_gguf(tmp_path / "tiny.gguf"))
    chat = json.dumps({"messages": [{"role": "user", "content": "a"}], "max_tokens": 3})
    here = Engine(open_served_base(file).model).answer(ModelQuestion(Skill.CHAT, chat.encode()))
    with two_machines() as cluster:
        command = [sys.executable, "-c", ASKING, cluster.address, cluster.token_file, file, chat]
        printed = subprocess.check_output(command, text=True, env=child_environment())
    assert f"_RemoteEngine {here.digest.hex()}" in printed
