"""The conditions in a simulated world. All of them follow from a seed."""

import random
from dataclasses import dataclass, field, replace

VILLAINS = (
    "equivocator",
    "nuller",
    "silent",
    "withholder",
    "finalizer",
    "garbler",
    "timewarper",
    "doubledealer",
    "replayer",
    "splitter",
    "hoarder",
    "latecomer",
)
"""Names of the dishonest validators in `world.KINDS`."""


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault of validators or of the network, for a limited time."""

    at_ms: int
    until_ms: int
    kind: str
    """`crash`, `amnesia` (a crash that also loses the journal), `ruin` (a crash that loses journal
    and chain), `partition`, or `clock`."""
    members: tuple[int, ...]
    """The validators that crash, or that are on one side of the partition, or whose clocks are
    changed."""
    shift_ms: int = 0
    """Change of their clocks during this time. Negative values set them back."""


@dataclass(frozen=True, slots=True)
class Conditions:
    """The parameters of a world. All times are virtual milliseconds."""

    seed: int = 0
    nodes: int = 4
    villains: dict[int, str] = field(default_factory=dict)
    """The kind of each villain, by the index of the validator."""
    duration_ms: int = 20_000
    heal_ms: int = 12_000
    """After this time there are no faults and no lost messages. Villains continue."""
    delay_ms: tuple[int, int] = (10, 30)
    spike_share: float = 0.0
    """Share of the messages that take up to ten times as long."""
    loss_share: float = 0.0
    duplicate_share: float = 0.0
    build_ms: tuple[int, int] = (8, 12)
    verify_ms: tuple[int, int] = (8, 12)
    sync_ms: tuple[int, int] = (1, 4)
    """Time for writing journal records to disk."""
    crash_in_persist_share: float = 0.0
    """Probability of a crash while records are written, just before or after they are on disk."""
    skew_ms: int = 0
    """Largest error of the clocks, in both directions."""
    wrong_clocks_ms: dict[int, int] = field(default_factory=dict)
    """Fixed errors of some clocks, by the index of the validator. They replace the random ones."""
    detect_ms: int = 20
    """Time from a crash until the peers notice it."""
    epoch_blocks: int = 20
    faults: tuple[Fault, ...] = ()
    weights: tuple[int, int] = (100, 100)
    """Smallest and largest weight of a member. Each epoch has new random weights."""


def draw_conditions(seed: int, nodes: int = 4, villainy: str | None = None) -> Conditions:
    """Create random conditions from a seed. Most of them contain faults.

    With `villainy`, there are as many villains as a committee can tolerate, all of this kind. If
    this is already so without `villainy`, the conditions stay the same.
    """
    dice = random.Random(f"conditions/{seed}/{nodes}")
    fault_tolerance = (nodes - 1) // 3
    drawn = dice.choice((0, fault_tolerance))
    villain_count = drawn if villainy is None else fault_tolerance
    villains = {i: dice.choice(VILLAINS) for i in dice.sample(range(nodes), villain_count)}
    if villainy is not None:
        villains = dict.fromkeys(villains, villainy)
    honest = [i for i in range(nodes) if i not in villains]
    low = dice.choice((1, 5, 20, 60))
    conditions = Conditions(
        seed=seed,
        nodes=nodes,
        villains=villains,
        delay_ms=(low, low * dice.choice((1, 3, 5))),
        spike_share=dice.choice((0.0, 0.0, 0.05)),
        loss_share=dice.choice((0.0, 0.02, 0.1, 0.3)),
        duplicate_share=dice.choice((0.0, 0.1)),
        verify_ms=dice.choice(((2, 8), (10, 100))),
        crash_in_persist_share=dice.choice((0.0, 0.01, 0.05)),
        skew_ms=dice.choice((0, 50, 120)),
        detect_ms=dice.choice((5, 100, 2000)),
        epoch_blocks=dice.choice((3, 8, 20, 1000)),
        weights=dice.choice(((100, 100), (100, 120))),
    )
    return replace(conditions, faults=_draw_faults(dice, conditions, honest))


def _draw_faults(
    dice: random.Random, conditions: Conditions, honest: list[int]
) -> tuple[Fault, ...]:
    faults = []
    for _ in range(dice.choice((0, 1, 2, 4))):
        at = dice.randrange(500, conditions.heal_ms - 1000)
        until = min(conditions.heal_ms, at + dice.choice((200, 1500, 6000)))
        if dice.random() < 0.4:
            side = dice.sample(range(conditions.nodes), dice.randrange(1, conditions.nodes))
            faults.append(Fault(at, until, "partition", tuple(sorted(side))))
        else:
            count = dice.choice((1, 1, 2, len(honest)))
            victims = tuple(sorted(dice.sample(honest, min(count, len(honest)))))
            faults.append(Fault(at, until, "crash", victims))
    if not conditions.villains and conditions.epoch_blocks < 20 and dice.random() < 0.5:
        at = dice.randrange(3000, conditions.heal_ms - 1000)
        faults.append(Fault(at, at + 800, "amnesia", (dice.choice(honest),)))
    return tuple(faults)
