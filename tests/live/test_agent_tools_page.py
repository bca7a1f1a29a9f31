"""The manual's sections on tools, word for word, with SmolLM2 and a table's model."""

import re
import socket
import sys

import pytest

from tests.compute.pretrained.tiny import real_cache
from tests.live.manual import Step, follow, steps_in, steps_of, text_of

pytestmark = [pytest.mark.slow, pytest.mark.large]
PAGE = "services/agents.md"


def test_a_chat_asks_the_model_of_a_table(tmp_path, monkeypatch):
    monkeypatch.setenv("HF_HUB_CACHE", real_cache())
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    section = text_of(PAGE, "Let an agent use tools")
    blocks = dict(re.findall(r"^```(toml|console)\n(.*?)\n```$", section, re.M | re.S))
    (tmp_path / "tools.toml").write_text(blocks["toml"])
    training = Step(re.search(r"`(aios testnet train loans.csv .*?)`", text_of(PAGE))[1])
    serving = Step(
        f"{blocks['console']} --listen 127.0.0.1:0 > hub.log 2>&1 &\n"
        'trap "kill $!; wait; cat hub.log" EXIT\n'
        "until grep -q ^OpenAI hub.log; do kill -0 $!; sleep 1; done\n"
        "export AIOS_HUB=$(awk '/^OpenAI/ {print $2}' hub.log)"
    )
    programs = re.findall(r"```python\n(.*?)```", text_of(PAGE, "JSON and tool calls"), re.S)
    program = "".join(programs).replace("http://127.0.0.1:8700/v1", "$AIOS_HUB")
    restarting = serving.commands.replace(" loans --tools tools.toml", "")
    calling = Step(f"kill $!; wait; rm hub.log\n{restarting}\n{sys.executable} <<END\n{program}END")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        no_node = Step(f"export AIOS_RPC=http://127.0.0.1:{closed.getsockname()[1]}")
        table = steps_of("researchers/fairness.md")[0]
        printed = follow(tmp_path, table, training, no_node, serving, *steps_in(section), calling)
    assert "city='Oslo'" in printed
    assert re.search(r'weather \{\s*"city": ?"Oslo"\s*\}\n.*8', printed)
    assert re.search(r'call.1 +loans \{ ?"age": ?39, ?"hours": ?40, ?"income": ?60', printed)
    assert "taken on trust" not in printed
