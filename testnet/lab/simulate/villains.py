"""The classes of dishonest validators by name."""

from typing import Final

from testnet.lab.simulate.couriers import Hoarder, Latecomer, Replayer, Silent, Splitter, Withholder
from testnet.lab.simulate.liars import (
    DoubleDealer,
    Equivocator,
    Finalizer,
    Garbler,
    Nuller,
    Timewarper,
)
from testnet.lab.simulate.validator import SimulatedValidator

KINDS: Final[dict[str, type[SimulatedValidator]]] = {
    "equivocator": Equivocator,
    "nuller": Nuller,
    "silent": Silent,
    "withholder": Withholder,
    "finalizer": Finalizer,
    "garbler": Garbler,
    "timewarper": Timewarper,
    "doubledealer": DoubleDealer,
    "replayer": Replayer,
    "splitter": Splitter,
    "hoarder": Hoarder,
    "latecomer": Latecomer,
}
"""It has the same names as `conditions.VILLAINS`."""


def villain(name: str | None) -> type[SimulatedValidator]:
    """The class with this name. None: the class of honest validators."""
    return SimulatedValidator if name is None else KINDS[name]
