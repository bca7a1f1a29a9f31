"""The options that trainings share. Each kind takes the groups that it can honour."""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Annotated, Final

from compute.studies.options import (
    COLUMNS,
    CategoricalOption,
    ColumnsOption,
    Flag,
    GroupsOption,
    Several,
)
from p2p_aios.errors import Invalid

ENCODER: Final = "A pretrained encoder"
_HELD: Final = "Held-back rows"
TimeOption = Annotated[str | None, Flag("COLUMN", "Hold the latest rows back.", _HELD)]
LeaveSiteOutOption = Annotated[
    bool, Flag("", "Also score each site by a fit without it. Sites see each other's sums.", _HELD)
]
BaseOption = Annotated[
    str | Path | None,
    Flag("MODEL", "A pretrained encoder for images or --text: a name or folder.", ENCODER),
]
TokensOption = Annotated[
    int | None, Flag("N", "With --base: cut longer texts. Default: 256 for a head.", ENCODER)
]


@dataclass(frozen=True)
class LabelOptions:
    label: Annotated[
        str | None, Flag("COLUMN", "What the model predicts. For images, by default: label.")
    ] = None
    goal: Annotated[
        str | None, Flag("NAME", "classification, regression or poisson. Default: by the label.")
    ] = None
    model: Annotated[
        str | None, Flag("NAME", "trees, linear, or auto: the better one. Also mlp, or lora.")
    ] = None
    person: Annotated[str | None, Flag("COLUMN", "Hold a person's rows back together.", _HELD)] = (
        None
    )
    seed: Annotated[int, Flag("N", "Chooses the held-back rows. Default: 0.", _HELD)] = 0
    positive: Annotated[str | None, Flag("VALUE", "The class that you look for.")] = None
    threshold: Annotated[float | str | None, Flag("P", "Predict it from this probability on.")] = (
        None
    )
    publish: Annotated[bool, Flag("", "Ask the sites to agree to `aios model publish`.")] = False

    def require_label(self) -> str:
        if self.label is None:
            raise Invalid("wish_malformed", "give --label, or for folders of images --base")
        return self.label


@dataclass(frozen=True)
class ColumnOptions(LabelOptions):
    columns: ColumnsOption = ()
    ignore: Annotated[
        Several, Flag("A,B,…", "Do not learn from these.", COLUMNS, has_commas=True)
    ] = ()
    categorical: CategoricalOption = ()
    rounds: Annotated[
        int | None, Flag("N", "Most rounds of boosting or of averaging; or noisy steps.")
    ] = None


@dataclass(frozen=True)
class WeightOptions(LabelOptions):
    class_weight: Annotated[
        Several | Mapping[object, float],
        Flag("WEIGHTS", "balanced, or CLASS=WEIGHT,…", has_commas=True),
    ] = None
    group: GroupsOption = ()
    reweigh: Annotated[bool, Flag("", "Weigh rows so that --group says nothing of the label.")] = (
        False
    )


@dataclass(frozen=True)
class TableTraining(ColumnOptions, WeightOptions):
    """All that `TrainSettings` are made of."""

    depth: Annotated[int | None, Flag("N", "Of the trees. Default: by the rows.")] = None
    time: TimeOption = None


def as_table_training(options: LabelOptions) -> TableTraining:
    """What a kind with a model of its own leaves to the steps that all trainings share."""
    shared = {field.name for field in fields(TableTraining)} - {"model", "rounds"}
    return TableTraining(**{name: value for name, value in vars(options).items() if name in shared})
