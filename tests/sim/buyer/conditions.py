"""What a seed makes of a world: its job, its workers, its faults, and the habits of its user."""

from dataclasses import dataclass, replace
from enum import Enum, auto
from random import Random


class Kind(Enum):
    PUBLIC_BATCH = auto()
    CONFIDENTIAL_BATCH = auto()
    CONFIDENTIAL_TRAINING = auto()
    PUBLIC_TRAINING = auto()

    @property
    def is_confidential(self) -> bool:
        return self in (Kind.CONFIDENTIAL_BATCH, Kind.CONFIDENTIAL_TRAINING)

    @property
    def is_training(self) -> bool:
        return self in (Kind.CONFIDENTIAL_TRAINING, Kind.PUBLIC_TRAINING)


class Character(Enum):
    """What a worker does with most of its parts, as long as the faults last."""

    HONEST = auto()
    LIAR = auto()
    SHY_LIAR = auto()
    """It lies, and gives its output only to the validators."""
    WITHHOLDER = auto()
    """It gives a right output to nobody, or only to the validators."""
    GARBLER = auto()
    BLOATER = auto()
    """Its output is larger than nodes pass on."""
    DECLINER = auto()
    VANISHER = auto()
    """It stops, with or without saying so."""
    BUSY = auto()
    """A stranger's orders take its places."""


_SHIRKERS = (Character.WITHHOLDER, Character.DECLINER, Character.VANISHER, Character.BUSY)
"""They keep their bonds, so they can finish the job in the end."""


class Bound(Enum):
    NONE = auto()
    QUOTE = auto()
    BELOW_QUOTE = auto()


@dataclass(frozen=True)
class Faults:
    """The chance of each fault, at each occasion for it: an effect, a block or an audit."""

    crash: float = 0
    lost_reply: float = 0
    late_reply: float = 0
    repeated_reply: float = 0
    limit: float = 0
    old_height: float = 0
    lost_transaction: float = 0
    late_transaction: float = 0
    restart: float = 0
    """The node forgets its waiting transactions and its blobs."""
    outage: float = 0
    """The node does not answer for some blocks."""
    undecided_audit: float = 0
    """The validator cannot do an audit or a dispute, which then ends without a verdict."""


@dataclass(frozen=True)
class Conditions:
    seed: int
    kind: Kind
    rows: tuple[int, ...]
    """Of each part of a batch. For a training, the parts of each trial."""
    workers: tuple[Character, ...]
    check: float | None = None
    twice: bool = False
    may_dispute: bool = True
    stubbornness: float = 0.7
    """The share of its parts in which a worker shows its character. It does the others well."""
    liars_agree: bool = False
    looks_often: bool = False
    """Whether the buyer looks several times in a block, as the real one does."""
    faults: Faults = Faults()
    calm_height: int = 0
    """From this block on there are no faults, and all workers are honest."""
    bound: Bound = Bound.NONE
    cancel_height: int | None = None
    cancels_by_id: bool = False
    """Whether the user first cancels only one order, by its id. The run sees that on the chain."""
    resumes: bool = True
    """Whether the user wants the job after all, when it is cancelled."""
    absence: float = 0
    """The chance that the user stays away for long, when a run has ended early."""

    @property
    def copies(self) -> int:
        return 2 if self.twice or self.kind.is_training else 1

    @property
    def is_peaceful(self) -> bool:
        """Whether nothing stands in the way of the first run."""
        is_undisturbed = self.cancel_height is None and self.bound is not Bound.BELOW_QUOTE
        return is_undisturbed and self.faults == Faults() and {*self.workers} == {Character.HONEST}


def draw_conditions(seed: int) -> Conditions:
    """Most worlds have only a few kinds of fault, so that these are not drowned by the others."""
    random = Random(f"conditions {seed}")
    kind = random.choices([*Kind], (3, 5, 3, 1))[0]
    twice = kind is Kind.CONFIDENTIAL_BATCH and random.random() < 0.35
    if kind.is_training:
        rows = [random.randint(1, 3) for _ in range(random.choice((1, 1, 2)))]
    else:
        (parts,) = random.choices((1, 2, 3, 4, 7, 24), (30, 30, 15, 15, 9, 1))
        rows = [random.randint(1, 4) for _ in range(parts)]
    honest = (2 if twice or kind.is_training else 1) + (random.random() < 0.3)
    others = random.choices([*Character], (1, 4, 2, 2, 1, 1, 1, 1, 1), k=random.randint(0, 3))
    conditions = Conditions(
        seed,
        kind,
        tuple(rows),
        workers=(*[Character.HONEST] * honest, *others),
        check=random.choice((None, 0, 0.3, 0.5, 1, 1)),
        twice=twice,
        may_dispute=random.random() < 0.85,
        liars_agree=random.random() < 0.5,
        looks_often=random.random() < 0.1,
        faults=_draw_faults(random),
        calm_height=random.choice((12, 25, 25, 60)),
        bound=random.choices([*Bound], (5, 4, 1))[0],
        cancel_height=random.randint(2, 14) if random.random() < 0.25 else None,
        cancels_by_id=random.random() < 0.3,
        resumes=random.random() < 0.5,
        absence=random.choice((0, 0, 0.2)),
    )
    if random.random() < 0.15:  # Too few workers are reliable, until the faults end.
        shirkers = random.choices(_SHIRKERS, k=random.randint(1, honest))
        workers = (*shirkers, *conditions.workers[len(shirkers) :])
        return replace(conditions, workers=workers, stubbornness=random.choice((0.7, 1)))
    return conditions


def _draw_faults(random: Random) -> Faults:
    share = random.choice((0, 0.2, 0.4, 0.8))

    def draw(most: float) -> float:
        return round(random.uniform(most / 4, most), 3) if random.random() < share else 0

    return Faults(
        crash=draw(0.08),
        lost_reply=draw(0.2),
        late_reply=draw(0.15),
        repeated_reply=draw(0.3),
        limit=draw(0.2),
        old_height=draw(0.4),
        lost_transaction=draw(0.3),
        late_transaction=draw(0.4),
        restart=draw(0.1),
        outage=draw(0.05),
        undecided_audit=draw(0.5),
    )
