"""The options of `aios study score`."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from compute.studies.options import Flag, GroupsOption


@dataclass(frozen=True)
class ScoreOptions:
    """Validate a model on the sites' rows: AUC, calibration, errors and fairness.

    The sites see fine histograms of a classifier's scores, which can show single labels.

    \b
    aios study score site-*.csv --model model --group sex -o validation
    """

    model: Annotated[Path | str, Flag("FOLDER", "A model folder. Only the sites get its weights.")]
    group: GroupsOption = ()
    label: Annotated[str | None, Flag("COLUMN", "The true values. Default: as trained.")] = None
    positive: Annotated[
        str | int | None, Flag("CLASS", "The class to find. Default: that of the model's task.")
    ] = None
    threshold: Annotated[
        float | None,
        Flag(
            "P", "Predict the positive class from this probability on. Default: as the model does."
        ),
    ] = None
    allow_modules: Annotated[
        Sequence[str],
        Flag(
            "PATH",
            "Let the code of this PyTorch module run on your machine.",
            name="--allow-module",
        ),
    ] = ()


OPTIONS: Final = ScoreOptions
