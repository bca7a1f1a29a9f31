"""A training runs as long as the chain waits for it, and no longer."""

import logging
import socket
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.orders import ProvenOrders
from compute.models import overtime
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.training import trainer
from compute.training.local import train_update
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.model import TrainingPlan
from tests.compute.contributor.test_agent import (
    AGREED,
    BASE,
    CHAIN,
    FEE_MAX,
    KEY,
    KINDS,
    SPEC,
    TRAIN,
    ask,
    open_agent,
)
from tests.compute.contributor.test_orders import FOUNDERS, JOB, TASK, World, world

__all__ = ["world"]
ROWS = LocalData(np.zeros((100_000, 3), np.float32), np.zeros(100_000, np.int64))
ENDLESS = TrainingPlan(epochs=1000, batch=1, learning_rate=1)


class Counting(ProvenOrders):
    looks = 0

    async def is_over(self, asked: object) -> bool:
        self.looks += 1
        return await super().is_over(asked)

    async def look(self, times: int) -> None:
        """Wait until the training has asked so many times more."""
        wanted = self.looks + times
        while self.looks < wanted:
            await trio.sleep(0.01)


@pytest.mark.parametrize(
    ("order", "window"), [("train", TASK.commit_blocks), ("job", JOB.window_blocks)]
)
async def test_a_training_outlives_its_call_but_not_its_window(
    world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, order: str, window: int
) -> None:
    monkeypatch.setattr(overtime, "LOOK_EVERY_S", 0.05)
    orders = Counting(world.source)
    agent = Agent(KEY, Policy(CHAIN, FEE_MAX, KINDS, AGREED), ROWS, tmp_path, orders)
    ends: list[str] = []

    def train() -> None:
        try:
            train_update(SPEC, ENDLESS, initial_parameters(SPEC, b"seed"), ROWS, b"order")
        except Unavailable as error:
            ends.append(error.code)

    with trio.fail_after(100):
        async with trio.open_nursery() as call:
            call.start_soon(agent.in_turn, getattr(world, order), train)
            await orders.look(1)
            call.cancel_scope.cancel()
        await orders.look(3)
        assert not ends
        for _ in range(window + 1):
            await FOUNDERS.extend(world.chain)
        await agent.in_turn(getattr(world, order), lambda: None)
    assert ends == ["training_too_slow"]
    await orders.aclose()


async def test_a_training_goes_on_while_the_node_is_silent(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(overtime, "LOOK_EVERY_S", 0)
    monkeypatch.setattr(overtime, "LOOK_S_MAX", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        orders = Counting(replace(world.source, url=url))
        with overtime.stopping_when(lambda: orders.is_over(world.train)):
            await trio.to_thread.run_sync(overtime.check_overtime)
    assert orders.looks == 1


async def test_only_the_contributors_log_gets_the_cause_of_a_refusal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(*_: object) -> None:
        raise Invalid("module_broken", "nets:Net failed: ValueError") from ValueError("row 7 is 42")

    monkeypatch.setattr(trainer.Trainer, "train", fail)
    async with open_agent(tmp_path, ROWS) as path:
        with caplog.at_level(logging.INFO), pytest.raises(Invalid, match="module_broken") as told:
            await ask(path, TRAIN, BASE)
    assert "row 7" not in str(told.value)
    assert "row 7 is 42" in caplog.text
