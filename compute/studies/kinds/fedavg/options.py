"""The options of `aios study train` for a neural network."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from compute.studies.options import Flag, GroupsOption, Variant
from compute.studies.training.options import BaseOption, ColumnOptions, TimeOption, TokensOption

_NETWORK: Final = "A neural network (chosen for you, unless you say it)"
_OF_TASKS: Final = Flag("", "", _NETWORK, is_of_tasks=True)


@dataclass(frozen=True)
class NetworkOptions(ColumnOptions):
    hidden: Annotated[Sequence[int] | None, _OF_TASKS] = None
    module: Annotated[str | None, _OF_TASKS] = None
    function: Annotated[str | None, _OF_TASKS] = None
    optimizer: Annotated[
        str | None, Flag("NAME", "sgd, adam, or scaffold: SGD for sites that differ.", _NETWORK)
    ] = None
    rate: Annotated[float | None, _OF_TASKS] = None
    momentum: Annotated[float | None, _OF_TASKS] = None
    weight_decay: Annotated[float | None, _OF_TASKS] = None
    schedule: Annotated[str | None, _OF_TASKS] = None
    batch: Annotated[int | None, _OF_TASKS] = None
    epochs: Annotated[int | None, _OF_TASKS] = None
    patience: Annotated[int | None, _OF_TASKS] = None
    lora_layers: Annotated[int | None, _OF_TASKS] = None
    lora_rank: Annotated[int | None, _OF_TASKS] = None
    server_momentum: Annotated[
        float | None,
        Flag("X", "For a neural network: of the averaged updates, such as 0.9.", _NETWORK),
    ] = None
    base: BaseOption = None
    text: str | None = None
    max_tokens: TokensOption = None
    time: TimeOption = None
    group: GroupsOption = ()
    start_from: Annotated[
        str | Path | None,
        Flag("FOLDER", "Begin with the weights of this earlier study's network.", _NETWORK),
    ] = None


OPTIONS: Final = NetworkOptions
VARIANT: Final = Variant(
    lambda given: (
        given.get("model") in ("mlp", "lora")
        or not given.keys().isdisjoint(("module", "hidden", "start_from"))
    ),
    "a neural network",
    "is for a neural network: --model mlp, --module, or --base with --model lora",
)
