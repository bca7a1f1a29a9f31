"""The options of `aios study count`, which are also its settings."""

from dataclasses import dataclass
from typing import Annotated

from compute.studies.options import Flag
from p2p_aios.codec.limits import Range, Size


@dataclass(frozen=True)
class CountOptions:
    """Count the rows with a value above a bound."""

    column: Annotated[str, Size(1, 256), Flag("COLUMN", "It has the values.")]
    above: Annotated[int, Range(0, 1000), Flag("N", "The bound. Default: 50.")] = 50


OPTIONS = CountOptions
