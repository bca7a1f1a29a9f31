"""One module for each version of an algorithm. A released one never changes its bytes."""

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind

if TYPE_CHECKING:
    from compute.studies.algorithm import Algorithm

MODULES: Final = {
    StudyKind("describe", 1): "describe",
    StudyKind("regress", 1): "regress",
    StudyKind("survival", 1): "survival",
    StudyKind("score", 1): "score",
    StudyKind("train", 1): "train",
    StudyKind("train-private", 1): "train_private",
    StudyKind("train-head", 1): "train_head",
    StudyKind("fedavg", 1): "fedavg",
    StudyKind("flower", 1): "flower",
}
"""The module here has `ALGORITHM`, and that of the same name in `reports` has `present`."""


def find_algorithm(kind: StudyKind) -> "Algorithm[Any]":
    """Raises Invalid(`unknown_study_kind`)."""
    if kind not in MODULES:
        raise Invalid(
            "unknown_study_kind",
            f"this program lacks version {kind.version} of the algorithm {kind.name!r}; update it",
        )
    algorithm: Algorithm[Any] = import_module(f"{__name__}.{MODULES[kind]}").ALGORITHM
    return algorithm
