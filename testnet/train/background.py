"""Runs a training for callers without Trio. If they stop it, the best model so far is saved."""

import asyncio
from functools import partial

from compute.export.model import TrainedModel
from p2p_aios.system.background import run_blocking, run_in_asyncio
from testnet.train.preparation import prepare_training
from testnet.train.request import NewsListener, TrainingRequest
from testnet.train.run import run_training


def train_blocking(request: TrainingRequest, tell: NewsListener) -> TrainedModel:
    """Raises as `prepare_training` and `run_training`; KeyboardInterrupt."""
    return run_blocking(partial(run_training, prepare_training(request, tell), tell))


async def train_in_asyncio(request: TrainingRequest, tell: NewsListener) -> TrainedModel:
    """As `train_blocking`, but the event loop goes on."""
    prepared = await asyncio.to_thread(prepare_training, request, tell)
    return await run_in_asyncio(partial(run_training, prepared, tell))
