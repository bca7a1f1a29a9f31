"""Which model a caller means. Its words never become a path, or a download that nobody allowed."""

import os
import re
from collections.abc import Callable
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

import trio

from compute.batch.api import RowTask, choose_model
from compute.export.manifest import is_model_folder
from compute.pretrained.api import (
    Pretrained,
    check_trainable,
    find_base,
    is_local,
    open_base,
    remote_name,
)
from compute.sdk.naming import find_source
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.types.node_jobs import ENDED, MODEL, MODEL_ARCHIVE
from p2p_aios.types.pretrained import GGUF_TYPE, HUB_PART, AllowedBases

WARM_MODELS_MAX: Final = 8
_JOB_ID: Final = re.compile("[0-9a-f]{64}")
_OWNED: Final = re.compile(rf"({HUB_PART})/{HUB_PART}(?::{GGUF_TYPE})?", re.ASCII)


class ServedModels:
    def __init__(self, client: Client, allowed: AllowedBases, root: Path) -> None:
        self._client, self._allowed, self._root = client, allowed, root
        self._exporting = trio.Lock()

    async def resolve(self, name: str, on_warning: Callable[[str], None]) -> str:
        """Find a model that the operator lists, that of a job, or a number on the chain.

        Raises Invalid(`unknown_model`).
        """
        if listed := self._find_listed(name):
            return listed
        if _JOB_ID.fullmatch(name) and (self._root / name / MODEL_ARCHIVE).exists():
            return name
        offered = ", ".join(
            [
                *map(short_name, self._allowed.names),
                "the models of its chain and its finished trainings",
            ]
        )
        try:
            source = await find_source(self._client, name, None, on_warning)
        except Invalid as fault:
            why = (
                f"this node runs only {offered}; its operator allows others in jobs.models, by "
                f"default those of compute.bases; as for the chain: {fault.message}"
            )
            raise Invalid("unknown_model", why) from None
        if not isinstance(source, int):
            raise Invalid("unknown_model", "name the model of a task as `aios model list` does")
        return str(source)

    async def open(self, task: str, resolved: str) -> tuple[str, RowTask]:
        """The model, after its name. Raises as `choose_model`, `find_base` and `export_model`."""
        name, size_max = resolved, None
        if _JOB_ID.fullmatch(resolved):
            name = str(self._root / resolved / MODEL)
        elif resolved.isdecimal():
            async with self._exporting:
                name = await self._export(int(resolved))
        elif resolved not in self._allowed.models:
            name, size_max = remote_name(resolved), self._allowed.parameters_max
        choose = partial(_choose, task, name, size_max)
        return name, await trio.to_thread.run_sync(choose, abandon_on_cancel=True)  # type: ignore[call-arg]

    def resolve_base(self, name: str) -> str:
        """Find the base of a training in the operator's list. Raises Invalid(`unknown_model`)."""
        if listed := self._find_listed(name):
            return listed
        offered = ", ".join(map(short_name, self._allowed.names)) or "none"
        raise Invalid("unknown_model", f"the bases that this node allows are: {offered}")

    async def fetch_base(self, resolved: str) -> None:
        """Download it. Raises Invalid(`pretrained_misfit`), and as `open_base`."""
        size_max = None
        if resolved not in self._allowed.models:
            resolved, size_max = remote_name(resolved), self._allowed.parameters_max
        fetch = partial(open_base, resolved, size_max=size_max, check=_check_base)
        await trio.to_thread.run_sync(fetch, abandon_on_cancel=True)  # type: ignore[call-arg]

    def _find_listed(self, name: str) -> str | None:
        for listed in self._allowed.models:
            if name in (listed, short_name(listed)):
                return listed
        if (owned := _OWNED.fullmatch(name)) and owned[1] in self._allowed.owners:
            return None if is_local(name) else name
        return None

    async def _export(self, number: int) -> str:
        """The folder is kept as long as that of a job which ends now."""
        # Imported here: it would delay the first answer for pretrained models.
        from compute.sdk.models import export_model, prove_model

        model = await prove_model(self._client, number)
        if (base := model.family.traits(model.features).base) is not None:
            names = tuple(name for name in self._allowed.names if not is_model_folder(name))
            allowed = AllowedBases(names, self._allowed.parameters_max)
            await trio.to_thread.run_sync(find_base, base, allowed)
        place = trio.Path(self._root, f"model-{number}")
        await place.mkdir(exist_ok=True)
        await (place / ENDED).touch()
        if not is_model_folder(folder := str(place / place.name)):
            await export_model(self._client, number, folder)
        return folder


@lru_cache(WARM_MODELS_MAX)
def _choose(task: str, name: str, size_max: int | None) -> RowTask:
    return choose_model(task, name, size_max=size_max)


def _check_base(base: Pretrained) -> None:
    check_trainable(base)
    if base.takes_images:  # Its rows would be paths on the node's disk.
        raise Invalid("pretrained_misfit", "job.run takes no images")


def short_name(listed: str) -> str:
    """Name a model as callers do, who are not told the paths of the node."""
    return os.path.basename(listed) if os.path.isabs(listed) else listed.partition("@")[0]
