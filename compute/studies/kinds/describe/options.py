"""The options of `aios study describe`."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Final

from compute.studies.options import (
    COLUMNS,
    ByOption,
    CategoricalOption,
    ColumnsOption,
    Flag,
    Several,
)


@dataclass(frozen=True)
class DescribeOptions:
    """Describe a cohort: counts, missing values, means, quartiles, categories and histograms.

    \b
    aios study describe site-*.csv --by disease --tests -o cohort
    """

    by: ByOption = None
    columns: ColumnsOption = ()
    categorical: CategoricalOption = ()
    reference: Annotated[
        Path | Any, Flag("TABLE", "A population to compare with: column, level, share or count.")
    ] = None
    numeric: Annotated[
        Several,
        Flag(
            "A,B,…", "Scores and counts: a mean in place of categories.", COLUMNS, has_commas=True
        ),
    ] = ()
    tests: Annotated[
        bool, Flag("", "Add p-values and standardised differences between the groups of --by.")
    ] = False


OPTIONS: Final = DescribeOptions
