"""Runs a training for callers without Trio: in a thread of its own, with its own event loop.

An interrupt or a cancellation asks it to stop. The caller then waits until the model is saved and
all processes have ended.
"""

import asyncio
import threading
from concurrent.futures import Future, wait
from contextlib import suppress
from typing import Final

import trio

from compute.export.model import TrainedModel
from p2p_aios.errors import AiosError, require
from p2p_aios.system.refusal import fault_of
from testnet.train.preparation import PreparedTraining, prepare_training
from testnet.train.request import NewsListener, TrainingRequest
from testnet.train.run import run_training

POLL_S: Final = 0.1


def train_blocking(request: TrainingRequest, tell: NewsListener) -> TrainedModel:
    """Raises as `prepare_training` and `run_training`; KeyboardInterrupt."""
    training = _TrainingThread(prepare_training(request, tell), tell)
    try:
        training.start()
        while not training.outcome.done():
            wait([training.outcome], POLL_S)
    finally:
        training.is_stopped.set()
        while training.is_alive() and not training.outcome.done():
            with suppress(KeyboardInterrupt):  # a second one must not leave processes behind
                wait([training.outcome], POLL_S)
    return training.model()


async def train_in_asyncio(request: TrainingRequest, tell: NewsListener) -> TrainedModel:
    """As `train_blocking`, but the event loop goes on."""
    training = _TrainingThread(await asyncio.to_thread(prepare_training, request, tell), tell)
    training.start()
    try:
        while training.is_alive():
            await asyncio.sleep(POLL_S)
    finally:
        training.is_stopped.set()
        while training.is_alive():
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(POLL_S)
    return training.model()


class _TrainingThread(threading.Thread):
    def __init__(self, prepared: PreparedTraining, tell: NewsListener) -> None:
        super().__init__(name="aios-train")
        self.is_stopped = threading.Event()
        self.outcome: Future[TrainedModel | None] = Future()
        self._prepared = prepared
        self._tell = tell

    def run(self) -> None:
        try:
            self.outcome.set_result(trio.run(self._train))
        except BaseException as error:  # noqa: BLE001 (the caller gets it)
            self.outcome.set_exception(_plain(error))

    def model(self) -> TrainedModel:
        model = self.outcome.result()
        return require(model, "a training that nobody stops has a model or an error")

    async def _train(self) -> TrainedModel | None:
        interruption = trio.CancelScope()
        trio.lowlevel.spawn_system_task(self._cancel_when_stopped, interruption)
        return await run_training(self._prepared, self._tell, interruption)

    async def _cancel_when_stopped(self, interruption: trio.CancelScope) -> None:
        while not self.is_stopped.is_set():
            await trio.sleep(POLL_S)
        interruption.cancel()


def _plain(error: BaseException) -> BaseException:
    """Without the groups in which Trio wraps errors."""
    while isinstance(error, BaseExceptionGroup):
        error = (error.subgroup(AiosError) or error).exceptions[0]
    if isinstance(error, OSError) and not isinstance(error, BrokenPipeError):
        return fault_of(error)
    return error
