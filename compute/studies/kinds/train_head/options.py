"""The options of `aios study train --base`."""

from dataclasses import dataclass
from typing import Annotated, Final

from compute.studies.options import Flag, Variant
from compute.studies.training.options import (
    ENCODER,
    BaseOption,
    LeaveSiteOutOption,
    TokensOption,
    WeightOptions,
)


@dataclass(frozen=True, kw_only=True)
class HeadOptions(WeightOptions):
    base: BaseOption
    text: str | None = None
    image: Annotated[
        str | None, Flag("COLUMN", "With --base: the paths of the images. Default: file.", ENCODER)
    ] = None
    pixels: Annotated[
        int | None, Flag("N", "With --base: resize images to N × N. Default: by the base.", ENCODER)
    ] = None
    window: Annotated[
        str | tuple[int, int] | None,
        Flag("LOW,HIGH", "With --base: black and white in 16-bit images.", ENCODER),
    ] = None
    max_tokens: TokensOption = None
    leave_site_out: LeaveSiteOutOption = False


OPTIONS: Final = HeadOptions
VARIANT: Final = Variant(
    lambda given: "base" in given,
    "--base, which fits a linear head to a frozen encoder",
    "needs --base, a pretrained encoder",
)
