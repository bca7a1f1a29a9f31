"""Learns with pfl, Apple's simulation. It trains one client after the other, in one process."""

from itertools import count
from typing import Any

from pfl.aggregate.simulate import SimulatedBackend
from pfl.algorithm.base import NNAlgorithmParams
from pfl.algorithm.federated_averaging import FederatedAveraging
from pfl.callback.base import TrainingProcessCallback
from pfl.data.dataset import Dataset
from pfl.data.federated_dataset import FederatedDataset
from pfl.hyperparam.base import ModelHyperParams
from pfl.metrics import Metrics
from pfl.model.base import StatefulModel
from pfl.stats import MappedVectorStatistics

from .lesson import Floats, LearningRecord, Lesson

PARAMETERS = "parameters"


def learn(_path: str, lesson: Lesson, rounds: int, record: LearningRecord) -> None:
    clients = len(lesson.y)
    turns = count()
    data = FederatedDataset(
        lambda client: Dataset((lesson.x[client], lesson.y[client]), user_id=str(client)),
        lambda: next(turns) % clients,
    )
    Averaging().run(
        NNAlgorithmParams(rounds, rounds + 1, clients, None),
        SimulatedBackend(data, data),
        Model(lesson),
        ModelHyperParams(),
        callbacks=[Scoring(record)],
        send_metrics_to_platform=False,
    )


class Model(StatefulModel):  # type: ignore[misc]
    """The parameters as one array of numpy."""

    def __init__(self, lesson: Lesson) -> None:
        self.lesson = lesson
        self.parameters: Floats = lesson.base

    def get_parameters(self, _placeholders: Any = None) -> MappedVectorStatistics:
        return MappedVectorStatistics({PARAMETERS: self.parameters})

    def set_parameters(self, statistics: MappedVectorStatistics) -> None:
        self.parameters = statistics[PARAMETERS]

    def get_model_difference(
        self, other: MappedVectorStatistics, _clone: bool = False
    ) -> MappedVectorStatistics:
        return MappedVectorStatistics({PARAMETERS: self.parameters - other[PARAMETERS]})

    def apply_model_update(self, statistics: MappedVectorStatistics) -> tuple["Model", Metrics]:
        self.parameters = self.parameters + statistics[PARAMETERS]
        return self, Metrics()

    def evaluate(self, *_: Any) -> Metrics:
        """Only `Scoring` evaluates."""
        return Metrics()

    def save(self, _path: str) -> None:
        """Nothing is saved."""

    def load(self, _path: str) -> None:
        """Nothing is loaded."""


class Averaging(FederatedAveraging):  # type: ignore[misc]
    """Federated averaging with the lesson's own training. The one of pfl needs PyTorch."""

    def train_one_user(
        self, initial: MappedVectorStatistics, model: Model, data: Dataset, context: Any
    ) -> tuple[MappedVectorStatistics, Metrics]:
        client = int(data.user_id)
        seed = 1000 * (context.current_central_iteration + 1) + client
        model.parameters = model.lesson.train(model.parameters, client, seed)
        return model.get_model_difference(initial), Metrics()


class Scoring(TrainingProcessCallback):  # type: ignore[misc]
    """Scores the model after each round, as the other programs do."""

    def __init__(self, record: LearningRecord) -> None:
        self._record = record

    def after_central_iteration(
        self, _metrics: Metrics, model: Model, *, central_iteration: int
    ) -> tuple[bool, Metrics]:
        del central_iteration
        self._record.add(model.lesson.accuracy(model.parameters))
        return False, Metrics()
