"""Clients of `classroom`. They train in the processes of a node's Ray cluster."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

import numpy as np

from compute.exact.parameters import read_model, write_parameters
from compute.exact.quantize import Int32s
from compute.models.local_data import LocalData
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.privacy.dp_sgd import DpSgd
from compute.training.local import train_updates
from compute.training.trainer import Trainer
from p2p_aios.types.gateway import Answered, Done, WorkRequest
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan, count_parameters
from testnet.lab.bench.peers.lesson import BATCH, CLASSES, COLUMNS, HIDDEN, RATE, load

MODEL: Final = ModelSpec(ModelKind.MLP, (COLUMNS, HIDDEN, CLASSES), Activation.RELU)
PLAN: Final = TrainingPlan(epochs=1, batch=BATCH, learning_rate=round(float(RATE) * 10**9))
OPEN: Final = Consent(dp_sgd=DpSgd(clip=1e6, noise=0))
"""Without noise, because the other programs have none. The rest are the usual conditions."""


@dataclass(frozen=True, slots=True)
class TrainClients(WorkRequest):
    """Train these clients in a round."""

    lesson: str
    """File of the lesson. See `peers.lesson`."""
    clients: tuple[int, ...]
    round: int


def train_client(asked: TrainClients, inputs: Sequence[bytes]) -> Answered[Done]:
    """Train one client, with all that its agent checks for its owner.

    inputs: the blob of the model. The answer has the blob of the update.
    """
    (client,) = asked.clients
    update = _load_trainers(asked.lesson)[client].train(MODEL, PLAN, read_model(inputs[0], MODEL))
    return Answered(Done(), (write_parameters(update),))


def train_together(asked: TrainClients, inputs: Sequence[bytes]) -> Answered[Done]:
    """Train many clients, as a simulation does.

    inputs: the blob of the model. The answer has all updates in one array: see `read_updates`.
    """
    data = _load_data(asked.lesson)
    seeds = [b"%d %d" % (asked.round, client) for client in asked.clients]
    own = [data[client] for client in asked.clients]
    updates = train_updates(MODEL, PLAN, read_model(inputs[0], MODEL), own, seeds)
    return Answered(Done(), (np.concatenate(updates).tobytes(),))


def read_updates(answer: bytes) -> Int32s:
    """The answer of `train_together`: (clients, parameters)."""
    return np.frombuffer(answer, np.int32).reshape(-1, count_parameters(MODEL))


@cache
def _load_data(path: str) -> list[LocalData]:
    lesson = load(path)
    return [LocalData(x, y) for x, y in zip(lesson.x, lesson.y, strict=True)]


@cache
def _load_trainers(path: str) -> list[Trainer]:
    # Without noise, nothing is spent and nothing is written.
    unspent = PrivacyBudget(Path(path).with_suffix(".budget"), OPEN.epsilon_max)
    return [Trainer(data, OPEN, unspent) for data in _load_data(path)]
