"""Engines on the machines of the operator's Ray cluster. They see the questions."""

import logging
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final

from compute.answers.engine import Engine, EngineStep
from compute.cluster.joining import join_cluster
from compute.export.model import TrainedModel
from compute.hub.batching import Stepper
from p2p_aios.types.answers import ModelQuestion

START_S_MAX: Final = 600
"""A machine may have to download the base."""
STEP_S_MAX: Final = 120
log = logging.getLogger(__name__)


def count_machines(address: str, token_file: Path) -> int:
    """Connect this process to the cluster at host:port. Raises as `join_cluster`."""
    join_cluster(address, token_file)
    import ray

    return sum(bool(node["Alive"]) for node in ray.nodes())


def open_replica(model: TrainedModel) -> Stepper:
    """If the cluster cannot run it, the engine is here. Raises as `Engine`."""
    import ray

    folders = []
    if (base := model.traits.base) is not None:
        from compute.pretrained.bases import find_base

        folders.append(str(find_base(base).folder))
    try:
        if ray.is_initialized():
            kind = ray.remote(_Replica).options(num_cpus=0, scheduling_strategy="SPREAD")
            actor = kind.remote(model, folders)
            ray.get(actor.step.remote({}), timeout=START_S_MAX)
            return _RemoteEngine(actor)
    except (ray.exceptions.RayError, ConnectionError) as error:
        log.warning("Ray cannot run the model (%s), so it runs here", type(error).__name__)
    return Engine(model)


class _Replica(Engine):
    def __init__(self, model: TrainedModel, folders: list[str]) -> None:
        """folders: where the hub has the base. Its machine, or a shared disk, needs no download."""
        if (base := model.traits.base) is not None:
            from compute.pretrained.bases import find_opened

            find_opened(base, folders)
        super().__init__(model)


class _RemoteEngine:
    """Ray ends the actor when this object is gone."""

    def __init__(self, actor: Any) -> None:
        self._actor = actor

    def step(
        self, added: Mapping[int, ModelQuestion], dropped: Collection[int] = ()
    ) -> dict[int, EngineStep]:
        import ray

        return dict(ray.get(self._actor.step.remote(added, dropped), timeout=STEP_S_MAX))
