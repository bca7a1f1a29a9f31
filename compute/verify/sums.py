"""The panel's view of a masked round: one update for each group, and its value for each member."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from compute.exact.parameters import read_masked
from compute.exact.quantize import Int32s
from compute.privacy.masks import round_context, unmask_sum
from compute.privacy.sums import update_of_sum
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION, Aggregation, updates_needed
from p2p_aios.types.learning import Reason, Verdict, refusal_code
from p2p_aios.types.learning_work import JudgeRound
from p2p_aios.types.masking import RoundMasks
from p2p_aios.units import Cid


@dataclass(frozen=True, slots=True)
class GroupUpdates:
    """The groups whose sums can be used."""

    reasons: list[Reason]
    """For each accepted update of the round, if it is in none of them."""
    updates: list[Int32s] = field(default_factory=list)
    members: list[dict[int, int]] = field(default_factory=list)
    """Of each: the weights of its accepted updates, by their place in the round."""

    @property
    def weights(self) -> list[int]:
        return [sum(members.values()) for members in self.members]


def sum_groups(asked: JudgeRound, masks: RoundMasks, blobs: Mapping[Cid, bytes]) -> GroupUpdates:
    """Take the masks off each sum, and leave out those that are garbage."""

    def read(place: int) -> Int32s:
        values = read_masked(blobs[cid := asked.updates[place]], asked.task.model)
        if isinstance(values, Verdict):
            raise Invalid(refusal_code(values), f"the panel has accepted {format_cid(cid)}")
        return values

    found = GroupUpdates([Reason.SUM_HIDDEN] * len(asked.updates))
    for group in masks.groups:
        members = {member.update: member.weight for member in group if member.update is not None}
        total = unmask_sum(round_context(masks.task, masks.round), group, map(read, members))
        update = update_of_sum(asked.task, masks.round, group, total)
        if update is None:
            for place in members:
                found.reasons[place] = Reason.SUM_GARBAGE
        else:
            found.updates.append(update)
            found.members.append(members)
    return found


def fit_rule(aggregation: Aggregation, sums: int) -> Aggregation:
    """The rule for the sums that are left. Each that is missing may have been a hostile one, so it
    expects fewer. Otherwise one garbage sum in each round could stop the task."""
    while updates_needed(aggregation) > sums:
        if aggregation.hostile == 1:
            return DEFAULT_AGGREGATION
        aggregation = replace(aggregation, hostile=aggregation.hostile - 1)
    return aggregation


def spread_over_members(
    sums: GroupUpdates, impacts: Sequence[int], reasons: Sequence[Reason]
) -> tuple[tuple[int, ...], tuple[Reason, ...]]:
    """From those of the groups, the impact and the reason of each accepted update.

    Members share a gain by their weights. Harm becomes no debt, because nobody knows whose it is.
    """
    own_impacts, own_reasons = [0] * len(sums.reasons), list(sums.reasons)
    for members, impact, reason in zip(sums.members, impacts, reasons, strict=True):
        for place, weight in members.items():
            own_impacts[place] = max(0, impact) * weight // sum(members.values())
            own_reasons[place] = reason
    return tuple(own_impacts), tuple(own_reasons)
