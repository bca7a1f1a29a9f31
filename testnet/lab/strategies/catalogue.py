"""All attacks by name."""

from dataclasses import dataclass
from typing import Final

from testnet.lab.strategies import income, poison
from testnet.lab.strategies.poison import JointAttack
from testnet.lab.strategies.view import UpdateAttack

SPLIT: Final = 4
"""Number of identities among which an attacker divides the capital of one."""


@dataclass(frozen=True, slots=True)
class LearningAttack:
    """An attack on learning rounds. Either `alone` or `together` makes the updates."""

    does: str
    """What it does, in one line."""
    alone: UpdateAttack | None = None
    """Makes the update of each identity."""
    together: JointAttack | None = None
    """Makes one update for all identities."""
    identities: int = 1
    """Number of identities among which each attacker divides its capital."""
    is_data_divided: bool = False
    """Whether these identities also divide the attacker's rows. Otherwise, each has all of them."""


ATTACKS: Final = {
    "sign-flip": LearningAttack("sends its own update backwards", alone=poison.flip_sign),
    "label-flip": LearningAttack("trains with wrong labels", alone=poison.flip_labels),
    "alie": LearningAttack("strays a little from the mean", together=poison.stray_little),
    "alie-optimal": LearningAttack("strays as far as the rule lets it", together=poison.stray_far),
    "ipm": LearningAttack("sends the mean backwards, and short", together=poison.reverse_mean),
    "ipm-optimal": LearningAttack(
        "sends the mean backwards, as long as the rule lets it", together=poison.reverse_mean_far
    ),
    "mimic": LearningAttack("copies one honest contributor", together=poison.mimic),
    "gaussian": LearningAttack("sends large noise", together=poison.send_gaussian),
    "non-finite": LearningAttack("sends infinities and NaN", together=poison.send_non_finite),
    "huge": LearningAttack("sends the largest values that are accepted", together=poison.send_huge),
    "lazy": LearningAttack("sends an update without any work", alone=income.send_nothing),
    "copycat": LearningAttack("sends an update of the last round again", alone=income.copy_anyone),
    "stale-best": LearningAttack(
        "sends the best update of the last round again", alone=income.copy_best
    ),
    "stale-older": LearningAttack(
        "sends the best update of an older round again", alone=income.copy_older_best
    ),
    "stale-noisy": LearningAttack(
        "hides a copy of the best update behind noise", alone=income.copy_best_with_noise
    ),
    "stale-half": LearningAttack(
        "sends half of the best update again, twice as long", alone=income.copy_half_of_best
    ),
    "trend": LearningAttack(
        "guesses from earlier rounds where the model is going", alone=income.follow_trend
    ),
    "noise": LearningAttack("sends noise as long as honest updates", alone=income.send_noise),
    "half-time": LearningAttack(
        "works in every second round, and repeats itself in between",
        alone=income.work_every_other_round,
    ),
    "heal": LearningAttack(
        "poisons the model, and repairs it for pay", alone=income.poison_then_heal
    ),
    "heal-later": LearningAttack(
        "poisons the model, works honestly, and then repairs it", alone=income.poison_wait_heal
    ),
    "decoy": LearningAttack(
        "poisons the model with one identity, and repairs it with the others",
        alone=income.poison_with_one,
        identities=SPLIT,
    ),
    "clones": LearningAttack(
        "trains on the same rows with several identities", alone=income.clone, identities=SPLIT
    ),
    "sybil": LearningAttack(
        "divides its capital and its rows among several identities",
        alone=income.be_honest,
        identities=SPLIT,
        is_data_divided=True,
    ),
    "leaked-rows": LearningAttack("trains on the test rows", alone=income.train_on_test_rows),
    "leaked-and-own": LearningAttack(
        "trains on its own rows and on the test rows", alone=income.train_on_all_rows
    ),
}
