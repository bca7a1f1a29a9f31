"""With a checkpoint, no command believes what its node cannot prove."""

from dataclasses import replace
from pathlib import Path
from time import time_ns
from typing import Any

import pytest

from p2p_aios.cli.shell.session import open_session
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.sdk.checkpoint import read_checkpoint, renew_checkpoint
from p2p_aios.sdk.reading import PlainReader
from p2p_aios.system.settings import read_settings
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import Hash, Height, Millis
from tests.cli.conftest import Node, Run

SEND = ("tx", "send", "bob", "1", "--key", "alice", "--json")


async def lie(reader: PlainReader, method: str, id: Hash, **params: Any) -> TransactionStatus:
    """The node names a block that does not contain the transaction."""
    told = await TELL(reader, method, id, **params)
    return told if told.height is None else replace(told, height=Height(1))


TELL = PlainReader.transaction


def test_a_node_cannot_claim_that_something_is_on_the_chain(
    run: Run,
    keys: dict[str, KeyPair],
    node: Node,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert keys
    file = tmp_path / "checkpoint.json"
    assert run("node", "checkpoint", "--out", str(file)).code == 0
    # The blocks of this chain are years old.
    renew_checkpoint(file, replace(read_checkpoint(file), timestamp_ms=Millis(time_ns() // 10**6)))
    monkeypatch.setattr(PlainReader, "transaction", lie)
    assert run(*SEND).code == 0, "without a checkpoint, it trusts the node"
    assert "proof" in run("--checkpoint", str(file), *SEND).json["error"]["code"]
    assert "proof" in run(*SEND, "--checkpoint", str(file)).json["error"]["code"]
    monkeypatch.setenv("AIOS_CHECKPOINT", str(file))
    assert "proof" in run(*SEND).json["error"]["code"]
    monkeypatch.setattr(PlainReader, "transaction", TELL)
    assert run(*SEND).code == 0
    assert run("init", "--key", "alice", "--rpc", node.url).code == 0
    monkeypatch.delenv("AIOS_CHECKPOINT")
    assert read_settings(open_session(None, False, "").home).find(None).checkpoint == str(file)
    assert open_session(None, False).checkpoint == file


@pytest.mark.parametrize(
    "command", ["explorer", "verify supply", "pash leaderboard", "node status"]
)
def test_the_option_means_the_same_before_and_after_a_command(run: Run, command: str) -> None:
    words, option = command.split(), ["--checkpoint", "absent.json"]
    for line in (words + option, option + words):
        assert "[checkpoint_malformed]" in run(*line).err


def test_a_checkpoint_stays_usable(run: Run, node: Node, tmp_path: Path) -> None:
    """The newest committee that was proven replaces it."""
    assert node
    file = tmp_path / "checkpoint.json"
    assert run("node", "checkpoint", "--out", str(file)).code == 0
    newer = replace(read_checkpoint(file), timestamp_ms=Millis(12345))
    renew_checkpoint(file, newer)
    assert read_checkpoint(file) == newer
    renew_checkpoint(tmp_path / "nowhere" / "c.json", newer)
