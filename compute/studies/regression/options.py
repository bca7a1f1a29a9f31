"""The options that `regress` and `survival` share."""

from typing import Annotated

from compute.studies.options import Flag

RobustOption = Annotated[bool, Flag("", "Robust (sandwich) standard errors.")]
PersonOption = Annotated[
    str | None, Flag("COLUMN", "Identifies persons with several rows. Implies --robust.")
]
PropensityOption = Annotated[
    str | None, Flag("TEXT", 'Weight by a propensity score, such as "arm ~ age + sex".')
]
MetaOption = Annotated[bool, Flag("", "Fit at each site, and pool by meta-analysis.")]
MetaMethodOption = Annotated[
    str | None, Flag("NAME", "For --meta: dl (DerSimonian-Laird, default) or reml.")
]
