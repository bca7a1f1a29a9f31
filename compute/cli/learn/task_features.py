"""The features of a task. The chain does not know them, so the submitter's machine does."""

from pathlib import Path
from typing import TYPE_CHECKING

from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.session import current
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import reason
from p2p_aios.types.learning import TaskId

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument


def remember_features(task: TaskId, features: "FeaturesDocument") -> None:
    """Keep them for `recall_features`. If that fails, the user is told."""
    from compute.features.document import format_features

    path, why = _path(task), "you have no home folder"
    if path is not None:
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            replace_file(path, format_features(features))
            return
        except OSError as error:
            why = reason(error)
    warn(f"cannot remember the features of this task ({why}); give --features to `aios model`")


def recall_features(task: TaskId) -> "FeaturesDocument | None":
    """Those with which this user has submitted a task. Raises Invalid(`features_malformed`)."""
    from compute.features.document import read_features

    path = _path(task)
    return read_features(path) if path is not None and path.exists() else None


def _path(task: TaskId) -> Path | None:
    home = current().folder
    return None if home is None else home / "features" / f"{task.hex()}.json"
