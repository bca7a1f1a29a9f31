"""Warns of classes that look like splits, and names those that were lost with their images."""

from compute.features.api import ordered
from compute.features.cells import class_key
from compute.features.document import ClassLabel
from compute.images.classes import find_splits
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.kinds.train_head.preparing import CLASSES_MAX
from compute.studies.result import StudyResult, in_quotes
from compute.studies.training.categories import find_values
from compute.studies.training.counting import RowScope, in_portions
from compute.studies.training.outcome import unpack_outcome


def with_class_warnings(
    fitting: Asking[StudyResult], person: str | None, study: StudyFacts
) -> Asking[StudyResult]:
    """Compare the model's classes with those of all rows, also the rows without a usable image.

    A class that is too rare for the sites' rules is not named.
    """
    result = yield from fitting
    label = unpack_outcome(result).features.label
    if not isinstance(label, ClassLabel):
        return result
    if splits := find_splits(label.classes):
        study.warnings.append(
            f"The classes {', '.join(map(in_quotes, splits))} look like splits of a data set. If "
            "they are, each site must offer the folder that directly holds its classes."
        )
    if result.facts.get("images_left_out"):
        scope, most = RowScope(study.rows, person), 2 * CLASSES_MAX
        summary = yield from in_portions(find_values(label.name, CLASSES_MAX, most, scope, study))
        learned, offered = {*map(class_key, label.classes)}, ordered(summary.counts(class_key))
        if lost := [name for name in offered if class_key(name) not in learned]:
            study.warnings.append(
                "The model lacks these classes, because too few of their images could be read: "
                f"{', '.join(map(in_quotes, lost))}. Each site's log says how to mend its files."
            )
    return result
