"""The options of `aios study train --epsilon`."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Final

from compute.studies.options import Flag, Variant
from compute.studies.training.options import ColumnOptions

_PRIVACY: Final = "Differential privacy"
_TITLE: Final = "--epsilon, which fits a linear model from noisy sums"


@dataclass(frozen=True, kw_only=True)
class PrivateOptions(ColumnOptions):
    epsilon: Annotated[
        float, Flag("NUMBER", "Differential privacy: a linear model from noisy sums.", _PRIVACY)
    ]
    delta: Annotated[float | None, Flag("NUMBER", "With --epsilon. Default: 1e-6.", _PRIVACY)] = (
        None
    )
    schema: Annotated[
        Path | str | Mapping[str, Any] | None,
        Flag("FILE", "With --epsilon: the ranges and categories, as TOML.", _PRIVACY),
    ] = None
    public: Annotated[
        Path | Any,
        Flag(
            "TABLE", "With --epsilon: public rows, in place of --schema.", _PRIVACY, is_table=True
        ),
    ] = None
    colluders: Annotated[
        int, Flag("N", "With --epsilon: it holds against so many sites. Default: 1.", _PRIVACY)
    ] = 1


OPTIONS: Final = PrivateOptions
VARIANT: Final = Variant(lambda given: "epsilon" in given, _TITLE, f"needs {_TITLE}")
