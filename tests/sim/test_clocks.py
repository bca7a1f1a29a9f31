"""Wall clocks that are wrong, or are set while validators run: blocks go on, and nobody contradicts
itself."""

import random

import pytest

from testnet.lab.simulate.conditions import Conditions, Fault
from testnet.lab.simulate.world import World, run_world

MINUTE_MS = 60_000
DAY_MS = 1440 * MINUTE_MS
ALL = (0, 1, 2, 3)


@pytest.mark.parametrize("shift_ms", [-DAY_MS, -100_000, -1_000, 1_000, 100_000, DAY_MS])
@pytest.mark.parametrize("members", [(2,), (0, 1), ALL])
def test_clocks_set_while_running_stop_no_chain(shift_ms: int, members: tuple[int, ...]) -> None:
    jump = Fault(6_000, 10**9, "clock", members, shift_ms)
    world = World(Conditions(faults=(jump,), heal_ms=0, epoch_blocks=20))
    world.run_until(6_000)
    before = max(v.ledger.height for v in world.validators)
    world.run_until(18_000)
    assert min(v.ledger.height for v in world.validators) >= before + 8


def test_timestamps_come_back_to_clocks_that_were_set_back() -> None:
    """They never go back: they stay ahead, less so with every block, until clocks agree."""
    jump = Fault(5_000, 10**9, "clock", ALL, -3_000)
    world = World(Conditions(faults=(jump,), heal_ms=0, epoch_blocks=1000))
    ahead = []
    for at_ms in (6_000, 16_000, 60_000):
        world.run_until(at_ms)
        validator = world.validators[0]
        tip_ms = validator.ledger.timestamp_at(validator.ledger.height)
        ahead.append(tip_ms - validator.now().wall_ms)
    assert 2_000 < ahead[0] < 3_500
    assert ahead[1] < ahead[0] - 500
    assert ahead[2] <= 250


def draw_clocks(seed: int) -> Conditions:
    """Clocks off by minutes to days at the first start; set while running; journals lost."""
    dice = random.Random(f"clocks/{seed}")

    def off_ms() -> int:
        size = dice.choice((300, 5_000, 10 * MINUTE_MS, 3 * 60 * MINUTE_MS, 5 * DAY_MS))
        return dice.choice((-1, 1)) * size

    wrong = dice.sample(range(4), dice.choice((0, 1, 1, 4)))
    faults = [
        Fault(at, dice.choice((at + 2_000, 10**9)), "clock", members, off_ms())
        for at in (3_000, 9_000)
        if (members := tuple(dice.sample(range(4), dice.choice((0, 1, 4)))))
    ]
    at = dice.randrange(2_500, 12_000)
    faults.append(Fault(at, at + 900, dice.choice(("amnesia", "ruin")), (dice.randrange(4),)))
    return Conditions(
        seed=seed,
        wrong_clocks_ms={index: off_ms() for index in wrong},
        faults=tuple(faults),
        heal_ms=16_000,
        duration_ms=26_000,
        epoch_blocks=dice.choice((3, 8, 1000)),
    )


@pytest.mark.parametrize(
    "seed", [*range(5), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(5, 25))]
)
def test_no_clock_makes_a_validator_silent_or_dishonest(seed: int) -> None:
    world = run_world(draw_clocks(seed))
    assert not world.invariants.evidence
    for validator in world.validators:
        assert validator.core is not None
        assert not validator.core.is_silent
