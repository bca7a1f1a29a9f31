"""Engines on the machines of the operator's Ray cluster. They see the questions."""

import logging
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from compute.answers.api import Engine, EngineStep, OpenedModel, load_spec
from compute.cluster.joining import join_cluster
from compute.engines import find_format
from compute.export.api import TrainedModel
from compute.hub.batching import Stepper
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.types.answers import ANSWER_VERSION, ModelQuestion
from p2p_aios.types.engines import EngineId, EngineSpec
from p2p_aios.types.pretrained import PretrainedBase

if TYPE_CHECKING:
    from compute.pretrained.api import Pretrained

START_S_MAX: Final = 600
"""A machine may have to download the base."""
STEP_S_MAX: Final = 120
TIMED_PARAMETERS: Final = 500_000_000
"""Both times hold for a base up to this size, and grow with a larger one."""
log = logging.getLogger(__name__)


def count_machines(address: str, token_file: Path | None) -> int:
    """Connect this process to the cluster at host:port. Raises as `join_cluster`."""
    join_cluster(address, token_file)
    import ray

    return sum(bool(node["Alive"]) for node in ray.nodes())


def open_replica(model: TrainedModel | OpenedModel, draft: "Pretrained | None" = None) -> Stepper:
    """Start an engine on the cluster, or here if that cannot run it. Raises as `Engine`."""
    import ray

    sent, blobs = (_spec_of(model), model.blobs) if isinstance(model, OpenedModel) else (model, ())
    folders, scale = [], 1.0
    if (base := _base_of(sent)) is not None:
        from compute.pretrained.api import find_base, find_opened

        # A format has opened its base already, and perhaps in a way of its own.
        pretrained = find_opened(base) if isinstance(model, OpenedModel) else find_base(base)
        folders = [str(pretrained.path)] if pretrained else []
        scale = max(1.0, base.parameters / TIMED_PARAMETERS)
    named_draft = (draft.base, str(draft.path)) if draft and base else None
    try:
        if ray.is_initialized():
            kind = ray.remote(_Replica).options(num_cpus=0, scheduling_strategy="SPREAD")
            actor = kind.remote(sent, blobs, folders, named_draft)
            ray.get(actor.step.remote({}), timeout=scale * START_S_MAX)
            return _RemoteEngine(actor, scale * STEP_S_MAX)
    except (ray.exceptions.RayError, ConnectionError) as error:
        log.warning("Ray cannot run the model (%s), so it runs here", type(error).__name__)
    return Engine(model, draft=draft)


def _spec_of(model: OpenedModel) -> EngineSpec:
    """It travels as for a batch, because an opened model may hold what cannot be pickled."""
    engine = EngineId(f"serve/{model.format}", ANSWER_VERSION, model.version)
    return EngineSpec(engine, model.settings, model.cids, model.base)


def _base_of(model: TrainedModel | EngineSpec) -> PretrainedBase | None:
    return model.base if isinstance(model, EngineSpec) else model.traits.base


class _Replica(Engine):
    def __init__(
        self,
        model: TrainedModel | EngineSpec,
        blobs: tuple[bytes, ...],
        folders: list[str],
        named_draft: tuple[PretrainedBase, str] | None = None,
    ) -> None:
        """folders: where the hub has the base. Its machine, or a shared disk, needs no download.

        named_draft: the draft model, and where the hub has that.
        """
        draft = _find_draft(*named_draft) if named_draft else None
        if (base := _base_of(model)) is not None:
            from compute.pretrained.api import find_opened

            find_opened(base, folders)
        if isinstance(model, TrainedModel):
            super().__init__(model, draft=draft)
        elif model.engine.format_version > find_format(model.engine.format).version:
            raise Invalid("unknown_engine", "this machine has an older version of the format")
        else:
            super().__init__(load_spec(model, blobs, None), draft=draft)


def _find_draft(base: PretrainedBase, place: str) -> "Pretrained | None":
    """A machine that cannot get it gives the same answers without it."""
    from compute.pretrained.api import find_base, find_opened

    try:
        return find_opened(base, [place]) or find_base(base)
    except (AiosError, OSError) as fault:
        log.warning("the draft model is left out: %s", fault)
        return None


class _RemoteEngine:
    """Ray ends the actor when this object is gone."""

    def __init__(self, actor: Any, step_s_max: float) -> None:
        self._actor, self._step_s_max = actor, step_s_max

    def step(
        self,
        added: Mapping[int, ModelQuestion],
        dropped: Collection[int] = (),
        callers: Mapping[int, bytes] | None = None,
    ) -> dict[int, EngineStep]:
        import ray

        stepping = self._actor.step.remote(added, dropped, callers)
        return dict(ray.get(stepping, timeout=self._step_s_max))
