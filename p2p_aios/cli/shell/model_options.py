"""Options that describe the shape of a model, and their parsers."""

import re
from enum import IntEnum
from typing import Annotated, Final

import typer

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Activation, ModelKind, ModelSpec

_LAYERS: Final = re.compile(r"[0-9]{1,8}(, ?[0-9]{1,8})*")

KindOption = Annotated[
    str,
    typer.Option("--model", metavar="KIND", help="mlp, linear or logistic."),
]
LAYERS: Final = typer.Option(
    "--layers", metavar="N,N,…", help="Widths of the layers, from inputs to outputs: 64,64,10."
)
ActivationOption = Annotated[
    str, typer.Option("--activation", metavar="NAME", help="For mlp: relu or sigmoid.")
]


def parse_choice[Choice: IntEnum](kinds: type[Choice], text: str) -> Choice:
    """Raises Invalid(`unknown_choice`)."""
    try:
        return kinds[text.upper()]
    except KeyError:
        known = ", ".join(kind.name.lower() for kind in kinds)
        raise Invalid("unknown_choice", f"{text!r} is not one of {known}") from None


def parse_model(kind: str, layers: str, activation: str) -> ModelSpec:
    """Raises Invalid: `unknown_choice`, `layers_malformed`."""
    kinds = parse_choice(ModelKind, kind), parse_choice(Activation, activation)
    try:
        if _LAYERS.fullmatch(layers) is None:
            # `int` would also accept 6_4 and digits of other scripts.
            raise ValueError
        widths = tuple(int(width) for width in layers.split(","))
        spec = ModelSpec(kinds[0], widths, kinds[1])
        # The schema checks the number of layers and their widths.
        return schema.decode(ModelSpec, schema.encode(spec))
    except ValueError:
        raise Invalid("layers_malformed", f"{layers!r} is not a list such as 64,64,10") from None
    except Invalid as fault:
        raise Invalid("layers_malformed", f"{layers!r}: {fault.message}") from None
