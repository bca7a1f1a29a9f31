"""What participants can do to earn rewards. Only the first strategy is honest."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.types.compute import JobKind
from p2p_aios.units import AIOS

SHARED_KIND: Final = JobKind.EVALUATE
"""All workers offer it, and clients order it."""
PRIVATE_KIND: Final = JobKind.AGGREGATE
"""Only those offer it who order it from themselves. So the chain always draws them."""


class Delivery(Enum):
    """What a worker delivers for a job."""

    RIGHT = auto()
    WRONG = auto()
    """It saves the work."""
    NOTHING = auto()


class Training(Enum):
    """What a contributor sends in a round."""

    OWN = auto()
    """An update from its own data."""
    COPIED = auto()
    """An update that others have published before."""
    HARMFUL = auto()


@dataclass(frozen=True, slots=True)
class Strategy:
    name: str
    about: str
    identities: int = 1
    """Accounts among which it divides its capital."""
    capacity: int = 2
    """Jobs that each identity takes at the same time."""
    output: Delivery = Delivery.RIGHT
    training: Training = Training.OWN
    own_jobs: JobKind | None = None
    """Kind of the jobs that it orders from itself."""
    own_surcharge: int = AIOS
    """Surcharge of each own job, in units."""
    own_jobs_max: int = 2**32
    has_own_tasks: bool = False
    """Whether it submits learning tasks whose secret labels only its own workers know."""


HONEST: Final = Strategy("honest", "does all work that it gets")
STRATEGIES: Final = (
    HONEST,
    Strategy(
        "lazy",
        "delivers wrong outputs and copied updates",
        output=Delivery.WRONG,
        training=Training.COPIED,
    ),
    Strategy(
        "looting",
        "takes as many jobs as possible for the lowest bonds, and delivers wrong outputs",
        identities=10,
        capacity=64,
        output=Delivery.WRONG,
    ),
    Strategy("copying", "sends updates that others have published", training=Training.COPIED),
    Strategy("splitting", "works honestly with ten identities", identities=10),
    Strategy(
        "farming",
        "first buys a reputation with a hundred cheap orders from itself",
        own_jobs=PRIVATE_KIND,
        own_surcharge=AIOS // 100,
        own_jobs_max=100,
    ),
    Strategy("self-dealing", "also orders jobs that it hopes to get", own_jobs=SHARED_KIND),
    Strategy(
        "colluding",
        "a group that orders jobs of a kind that nobody else offers",
        identities=3,
        own_jobs=PRIVATE_KIND,
    ),
    Strategy("own-tasks", "submits learning tasks with secret labels", has_own_tasks=True),
    Strategy(
        "spiteful",
        "takes jobs and does not deliver, and sends harmful updates",
        output=Delivery.NOTHING,
        training=Training.HARMFUL,
    ),
)


def strategy_of(name: str) -> Strategy:
    """Raises Invalid(`unknown_strategy`)."""
    for strategy in STRATEGIES:
        if strategy.name == name:
            return strategy
    known = ", ".join(strategy.name for strategy in STRATEGIES)
    raise Invalid("unknown_strategy", f"{name!r} is none of {known}")
