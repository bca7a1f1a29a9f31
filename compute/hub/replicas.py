"""Engines on the machines of the operator's Ray cluster. They see the questions."""

import logging
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final

from compute.answers.api import Engine, EngineStep
from compute.cluster.joining import join_cluster
from compute.exact import transformer
from compute.export.api import TrainedModel
from compute.hub.batching import Stepper
from p2p_aios.types.answers import ModelQuestion
from p2p_aios.types.pretrained import PretrainedBase

START_S_MAX: Final = 600
"""A machine may have to download the base."""
STEP_S_MAX: Final = 120
log = logging.getLogger(__name__)


def count_machines(address: str, token_file: Path | None) -> int:
    """Connect this process to the cluster at host:port. Raises as `join_cluster`."""
    join_cluster(address, token_file)
    import ray

    return sum(bool(node["Alive"]) for node in ray.nodes())


def open_replica(
    model: TrainedModel | PretrainedBase, arithmetic: int = transformer.VERSION
) -> Stepper:
    """If the cluster cannot run it, the engine is here. Raises as `Engine`."""
    import ray

    folders = []
    if (base := _base_of(model)) is not None:
        from compute.pretrained.api import find_base

        folders.append(str(find_base(base).folder))
    try:
        if ray.is_initialized():
            kind = ray.remote(_Replica).options(num_cpus=0, scheduling_strategy="SPREAD")
            actor = kind.remote(model, arithmetic, folders)
            ray.get(actor.step.remote({}), timeout=START_S_MAX)
            return _RemoteEngine(actor)
    except (ray.exceptions.RayError, ConnectionError) as error:
        log.warning("Ray cannot run the model (%s), so it runs here", type(error).__name__)
    return Engine(model, arithmetic)


def _base_of(model: TrainedModel | PretrainedBase) -> PretrainedBase | None:
    return model if isinstance(model, PretrainedBase) else model.traits.base


class _Replica(Engine):
    def __init__(
        self, model: TrainedModel | PretrainedBase, arithmetic: int, folders: list[str]
    ) -> None:
        """folders: where the hub has the base. Its machine, or a shared disk, needs no download."""
        if (base := _base_of(model)) is not None:
            from compute.pretrained.api import find_opened

            find_opened(base, folders)
        super().__init__(model, arithmetic)


class _RemoteEngine:
    """Ray ends the actor when this object is gone."""

    def __init__(self, actor: Any) -> None:
        self._actor = actor

    def step(
        self,
        added: Mapping[int, ModelQuestion],
        dropped: Collection[int] = (),
        callers: Mapping[int, bytes] | None = None,
    ) -> dict[int, EngineStep]:
        import ray

        return dict(ray.get(self._actor.step.remote(added, dropped, callers), timeout=STEP_S_MAX))
