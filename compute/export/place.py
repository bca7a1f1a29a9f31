"""The place of a model folder. It appears whole or not at all, and replaces only another one."""

from contextlib import AbstractContextManager, suppress
from functools import partial
from pathlib import Path

from compute.export import manifest as files
from compute.export.manifest import read_manifest
from compute.export.model import load_model
from p2p_aios.errors import Invalid
from p2p_aios.system.drafts import list_place, open_draft


def check_place(folder: Path, *, may_replace: bool = False) -> None:
    """Whether a model can be saved there. Call it before work that would otherwise be lost.

    Raises Invalid(`model_folder_taken`), Unavailable(`file_unwritable`).
    """
    names = list_place(folder)
    if names is None:
        raise _taken(folder, "is a file or the current folder; choose a new name")
    if not names:
        return
    place = folder.resolve()
    try:
        manifest = read_manifest(place)
    except Invalid:
        raise _taken(folder, "is not empty, and no model folder; choose a new name") from None
    if manifest.adapted_from:
        names -= files.ADAPTED_NAMES
    elif manifest.is_training_folder:
        names -= files.TRAINING_NAMES
    elif manifest.is_last_round:
        raise _taken(folder, "has the last round of a study; choose a new name")
    elif manifest.is_study_folder:
        raise _taken(folder, "has the signed result of a study; choose a new name")
    if names - files.OWN_NAMES:
        with suppress(Invalid):
            model = load_model(place)
            names -= model.traits.files(model.parameters, "").keys()
    if others := sorted(names - files.OWN_NAMES):
        raise _taken(folder, f"has a model, and also {others[0]!r}; choose a new name")
    if not may_replace:
        raise _taken(folder, "has a model already; choose a new name, or replace it with --force")


def open_folder(folder: Path, *, may_replace: bool = False) -> AbstractContextManager[Path]:
    """An empty draft. If the context ends without an error, it becomes `folder`.

    Raises Invalid(`model_folder_taken`), Unavailable(`file_unwritable`).
    """
    check = partial(check_place, may_replace=may_replace)
    return open_draft(folder, check, may_replace=may_replace)


def own_paths(folder: Path) -> list[Path]:
    """What no output may replace. The files of a study depend on its result, so all count."""
    names = files.OWN_NAMES | {"xgboost.json"}
    with suppress(Invalid):
        manifest = read_manifest(folder)
        if manifest.study:
            return [folder, *folder.glob("*")]
        if manifest.is_training_folder:
            names |= files.TRAINING_NAMES
    return [folder / name for name in names]


def _taken(folder: Path, why: str) -> Invalid:
    return Invalid("model_folder_taken", f"{folder} {why}")
