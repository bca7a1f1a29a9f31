"""Which model a caller means. Its words never become a path, or a download that nobody allowed."""

import os
import re
from collections.abc import Callable
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

import trio

from compute.batch.api import ChosenModel, choose_model
from compute.export.manifest import is_model_folder
from compute.pretrained.api import find_base, open_base
from compute.sdk.naming import find_source
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.types.batches import BatchTask
from p2p_aios.types.node_jobs import ENDED
from p2p_aios.types.pretrained import HUB_PART, AllowedBases

WARM_MODELS_MAX: Final = 8
_OWNED: Final = re.compile(rf"({HUB_PART})/{HUB_PART}", re.ASCII)


class ServedModels:
    def __init__(self, client: Client, allowed: AllowedBases, root: Path) -> None:
        self._client, self._allowed, self._root = client, allowed, root
        self._exporting = trio.Lock()

    async def resolve(self, name: str, on_warning: Callable[[str], None]) -> str:
        """An entry of the operator's list, a model of a listed owner, or a number on the chain.

        Raises Invalid(`unknown_model`).
        """
        for listed in self._allowed.models:
            if name in (listed, _short_name(listed)):
                return listed
        if (owned := _OWNED.fullmatch(name)) and owned[1] in self._allowed.owners:
            return name
        offered = ", ".join([*map(_short_name, self._allowed.names), "the models of its chain"])
        try:
            source = await find_source(self._client, name, None, on_warning)
        except Invalid as fault:
            why = f"this node runs only {offered}; as for the chain: {fault.message}"
            raise Invalid("unknown_model", why) from None
        if not isinstance(source, int):
            raise Invalid("unknown_model", "name the model of a task as `aios model list` does")
        return str(source)

    async def open(self, task: BatchTask, resolved: str) -> tuple[str, ChosenModel]:
        """The model, after its name. Raises as `choose_model`, `find_base` and `export_model`."""
        name, size_max = resolved, None
        if resolved.isdecimal():
            async with self._exporting:
                name = await self._export(int(resolved))
        elif resolved not in self._allowed.models:
            size_max = self._allowed.parameters_max
        choose = partial(_choose, task, name, size_max)
        return name, await trio.to_thread.run_sync(choose, abandon_on_cancel=True)  # type: ignore[call-arg]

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
def _choose(task: BatchTask, name: str, size_max: int | None) -> ChosenModel:
    if size_max is not None:
        open_base(name, size_max=size_max)  # It refuses a larger one before the download.
    return choose_model(task, name)


def _short_name(listed: str) -> str:
    return os.path.basename(listed) if os.path.isabs(listed) else listed.partition("@")[0]
