"""The groups of a masked task: how they are chosen, and what they withstand."""

import math
from collections.abc import Iterator, Mapping
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import AggregationRule
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.masking import GROUP_MAX, Masking
from p2p_aios.types.shared_noise import shares_noise

MEMBERS_MIN: Final = 3
"""Of two members, each could subtract its own update from the sum."""
GROUPS_FROM: Final = ((20, 5), (12, 3), (0, 1))
"""From so many contributors on, so many groups. More groups withstand more hostile contributors,
but each has all the noise."""
_MEANS: Final = (AggregationRule.MEAN, AggregationRule.WEIGHTED_MEAN)


def choose_masking(
    seats: int, groups: int | None = None, colluders: int | None = None, dropouts: int | None = None
) -> Masking:
    """By default, a tenth of a group may collude, and a fifth drop out.

    Raises Invalid(`masking_malformed`).
    """
    if groups is None:
        groups = next(count for least, count in GROUPS_FROM if seats >= least)
    size = seats // groups
    if size < MEMBERS_MIN:
        raise _malformed(
            f"a group needs at least {MEMBERS_MIN} contributors, so {groups} of them need "
            f"{groups * MEMBERS_MIN}, not {seats}"
            if groups > 1
            else f"masks need at least {MEMBERS_MIN} contributors, not {seats}"
        )
    if seats > groups * GROUP_MAX:
        raise _malformed(f"a group has at most {GROUP_MAX} members; use more groups")
    if colluders is None:
        colluders = max(1, size // 10)
    if dropouts is None:
        dropouts = max(0, min((size + 1) // 5, size - colluders - 2))
    if colluders + dropouts > size - 2:
        raise _malformed(
            f"of a group of {size}, at least 2 must stay and not collude; so colluders and "
            f"dropouts can be at most {size - 2} together"
        )
    return Masking(groups, size - dropouts, colluders)


def read_masking(written: object, seats: int) -> Masking:
    """From the table of a task file. Raises as `choose_masking`."""
    least = {"groups": 1, "colluders": 1, "dropouts": 0}
    if not isinstance(written, Mapping) or not all(
        key in least and type(value) is int and value >= least[key]
        for key, value in written.items()
    ):
        raise _malformed("[masking] takes whole numbers: groups and colluders from 1, and dropouts")
    return choose_masking(seats, **written)


def count_seats(task: SubmitTask) -> int:
    return min(task.seats, len(task.contributors) or task.seats)


def count_dropouts(task: SubmitTask, masking: Masking) -> int:
    """How many even the smallest group survives, if all seats are taken."""
    return count_seats(task) // masking.groups - masking.threshold


def count_hostile(task: SubmitTask, masking: Masking) -> int:
    """Each spoils at most one group, and the rule needs a majority of good ones."""
    if task.aggregation.rule in _MEANS:
        return 0
    return task.aggregation.hostile or (masking.groups - 1) // 2


def round_rows(rows: int) -> int:
    """To two digits. A private task needs no more, so it publishes no more."""
    return round(rows, 1 - math.floor(math.log10(max(1, rows))))


def describe_masking(task: SubmitTask) -> Iterator[str]:
    """Lines that name the options. None for a task without masks."""
    if (masking := task.masking) is None:
        return
    seats, groups = count_seats(task), masking.groups
    sizes = " or ".join(map(str, sorted({seats // groups, -(-seats // groups)})))
    seen = f"the sum of all {sizes}" if groups == 1 else f"the sums of {groups} groups of {sizes}"
    yield f"masked: the masks open only {seen} (--mask-groups)"
    yield (
        f"withstands: {_count(masking.colluders, 'colluder')} and "
        f"{_count(count_dropouts(task, masking), 'drop-out')} in a group, and "
        f"{_count(count_hostile(task, masking), 'hostile contributor')} (--colluders, --dropouts)"
    )
    if shares_noise(task):
        yield f"noise: each contributor adds 1/{masking.honest} of its variance"


def _count(count: int, noun: str) -> str:
    return f"{count or 'no'} {noun}{'s' if count > 1 else ''}"


def _malformed(why: str) -> Invalid:
    return Invalid("masking_malformed", why)
