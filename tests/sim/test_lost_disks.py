"""Who lost its journal, its chain, or both, votes again soon, and never against itself.

`World`'s invariants hold every vote against it that it ever sent.
"""

import random
from itertools import combinations

import pytest

from p2p_aios.consensus.events import Synced
from p2p_aios.units import Address
from testnet.lab.simulate.conditions import Conditions, Fault
from testnet.lab.simulate.validator import SimulatedValidator
from testnet.lab.simulate.world import START_MS, World, run_world

RUN_BLOCKS = 3
"""Blocks fetched at a time; between two fetches consensus stands on the first one's end."""


def lose_chain(victim: SimulatedValidator) -> None:
    """What the operator moves away after `store_damaged`; the journal stays, cut up to the tip."""
    victim.begin_anew()


def lose_everything(victim: SimulatedValidator) -> None:
    victim.forget()
    victim.begin_anew()


def fetch_slowly(world: World, victim: SimulatedValidator, pause_ms: int) -> None:
    """Deliver the chain in short runs, as the sync planner does, with a pause after each."""

    def fetch(peer: Address) -> None:
        source = world.validators[0].ledger
        for finalized in source.blocks[victim.ledger.height :][:RUN_BLOCKS]:
            victim._append(finalized)
        victim.feed(Synced(victim.ledger.anchor(), victim.ledger.next_committee()))
        if victim.ledger.height < source.height:
            victim._later(pause_ms, lambda: fetch(peer))
        else:
            victim._is_syncing = False

    victim._sync = fetch  # type: ignore[method-assign]


@pytest.mark.parametrize("lose", [lose_chain, lose_everything])
@pytest.mark.parametrize("pause_ms", [30, 1000])
@pytest.mark.parametrize("away_ms", [200, 6_000])
def test_what_is_lost_is_not_signed_again(lose, pause_ms: int, away_ms: int) -> None:
    world = World(Conditions(seed=away_ms + pause_ms, heal_ms=0, epoch_blocks=6))
    world.run_until(9_000)
    victim = world.validators[3]
    victim.crash()
    lose(victim)
    fetch_slowly(world, victim, pause_ms)
    world.run_until(9_000 + away_ms)
    victim.start()
    world.run_until(45_000)
    assert victim.core is not None
    assert not victim.core.is_silent, "it votes again"
    assert victim.ledger.height >= world.validators[0].ledger.height - 1


@pytest.mark.parametrize("kind", ["amnesia", "ruin"])
@pytest.mark.parametrize("epoch_blocks", [3, 20, 1000])
def test_who_lost_its_journal_votes_again_within_seconds(kind: str, epoch_blocks: int) -> None:
    """An epoch of 1,000 blocks takes eight minutes: nobody has to wait for its end."""
    lost = Fault(9_130, 9_330, kind, (2,))
    world = World(Conditions(faults=(lost,), epoch_blocks=epoch_blocks, heal_ms=0))
    world.run_until(9_400)
    victim = world.validators[2]
    assert victim.core is not None
    assert victim.core.is_listening
    world.run_until(13_500)
    assert not victim.core.is_silent


def draw_losses(seed: int) -> Conditions:
    """One member after the other loses its journal, or all it has, the first ones early on."""
    dice = random.Random(f"losses/{seed}")
    at, faults = 1000 + dice.choice((5, 30, 100, 600, 2_000)), []
    while at < 20_000:
        until = at + dice.choice((1, 20, 200, 900, 2_500))
        kind = dice.choice(("amnesia", "ruin"))
        faults.append(Fault(at, until, kind, (dice.randrange(4),)))
        at = until + dice.choice((4_000, 6_000))
    low = dice.choice((1, 10, 40))
    return Conditions(
        seed=seed,
        faults=tuple(faults),
        heal_ms=26_000,
        duration_ms=34_000,
        delay_ms=(low, low * dice.choice((1, 3))),
        detect_ms=dice.choice((5, 100)),
        epoch_blocks=dice.choice((3, 8, 1000)),
    )


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 24))]
)
def test_losses_at_any_moment_contradict_nobody(seed: int) -> None:
    world = run_world(draw_losses(seed))
    assert not world.invariants.evidence
    for validator in world.validators:
        assert validator.core is not None
        assert not validator.core.is_silent


@pytest.mark.parametrize("late", list(combinations(range(4), 2)))
def test_founders_may_come_minutes_apart(late: tuple[int, int]) -> None:
    """Three of four are a quorum: the chain begins with the third, and the fourth joins in."""
    first, second = late
    away = [(first, 60_000), (second, 90_000)]
    faults = tuple(Fault(START_MS, until, "crash", (index,)) for index, until in away)
    world = World(Conditions(faults=faults, epoch_blocks=1000, heal_ms=0))
    world.run_until(60_000)
    assert max(v.ledger.height for v in world.validators) == 0
    world.run_until(70_000)
    assert max(v.ledger.height for v in world.validators) >= 8
    world.validators[second].start()
    world.run_until(75_000)
    assert all(v.core is not None and not v.core.is_silent for v in world.validators)
