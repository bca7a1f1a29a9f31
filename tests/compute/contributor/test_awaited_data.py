"""A contributor that was drawn before the owner of the data has given it the key."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from compute.contributor import loading
from compute.contributor.agent import Agent, Policy
from compute.contributor.agent_socket import open_agent_socket
from compute.contributor.requests import default_answers
from compute.models.local_data import LocalData
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from tests.compute.contributor.test_agent import (
    AGREED,
    BASE,
    CHAIN,
    FEE_MAX,
    KEY,
    KINDS,
    TRAIN,
    ask,
)


async def test_a_useless_grant_does_not_end_the_contributor(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The owner of the data may be hostile, and the contributor has other work, and a bond."""
    rows = SimpleNamespace(count=40)
    answers: list[Any] = [Invalid("object_locked", "no"), Corrupt("dataset_damaged", "no")]

    async def load(*_: object) -> SimpleNamespace:
        await trio.lowlevel.checkpoint()
        if answers:
            raise answers.pop()
        return rows

    received: list[LocalData] = []
    agent: Any = SimpleNamespace(receive=received.append)
    monkeypatch.setattr(loading, "GRANT_POLL_S", 0.0)
    monkeypatch.setattr(loading, "load_granted", load)
    await loading.await_data(SimpleNamespace(), SimpleNamespace(), agent, KEY)  # type: ignore[arg-type]
    assert received == [rows]


async def test_it_trains_as_soon_as_it_can_read_the_data(
    tmp_path: Path, tiny_data: LocalData
) -> None:
    agent = Agent(KEY, Policy(CHAIN, FEE_MAX, KINDS, AGREED), None, tmp_path, None)
    path = tmp_path / "agent.sock"
    async with open_agent_socket(default_answers(agent), path):
        for _ in range(2):
            with pytest.raises(Unavailable, match="data_awaited"):
                await ask(path, TRAIN, BASE)
        agent.receive(tiny_data)
        assert (await ask(path, TRAIN, BASE)).raw
