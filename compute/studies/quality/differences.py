"""Which site has other units, codes or types in a column?

In one step the sites vote on what is usual. In a second, each compares its columns with the votes
at home, and answers with a flag for each. A site has one vote, whatever its size: the pooled rows
would make a large odd site look usual. No value is spelled, and a rare one gets no vote.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple
from zlib import crc32

from compute.studies.algorithm import Asking, DataChecks, StudyFacts, in_slot
from compute.studies.quality.tallies import (
    MISSING_CODES,
    OCTAVE,
    SIZES,
    ColumnTally,
    size_of,
    tally_columns,
)
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows

DIFFERENCES: Final = {
    "absent": "is missing",
    "empty": "has no values",
    "type": "has another type (number, text or date)",
    "units": "seems to have other units",
    "codes": "seems to have other codes for its categories",
    "missing_code": "seems to have a number such as 0 or 999 in place of missing values",
    "unit": "has plain numbers, where other sites have durations",
    "zone": "has no time zone, where other sites have one",
}
VALUES_MIN: Final = 10
"""A site with fewer values is not compared."""
_FLAGS: Final = ("", "units", "codes", "missing_code")
_FLAG_BITS: Final = 2
_SURPRISE: Final = 5
"""Rows that must be expected before their absence counts."""
_BUCKETS: Final = 127
"""For the hashes of levels. They have no salt, since a collision can hide a difference."""
_WHOLE: Final = 31
"""The share of a level that all rows of a site have."""
_UNIT_SIGNS: Final = ((OCTAVE - 1, 5, 20), (19, 15, 30), (3 * OCTAVE, 20, VALUES_MIN))
"""Factors of about 2, 5 and 8 in bins, each with the percent of a site's values that may lie beyond
the usual median, and with the values that it needs."""
_LARGE_CODE: Final = 99

OddSites = dict[str, str]
"""Each site that differs, with a key of `DIFFERENCES`."""


class Votes(NamedTuple):
    """Of one site on one column, or their total."""

    medians: Counter[int]
    """The sites by the bin of their median."""
    levels: Counter[int]
    """The sites with a frequent level in each bucket. At `_BUCKETS`, all that have categories."""
    shares: Counter[int]
    """The sum of the sites' shares of these levels."""
    far: Counter[int]
    near: Counter[int]
    """By the place in `MISSING_CODES`: the sites without it whose values are far from it, and the
    sites where it may be an ordinary value. A 0 or 9 that most sites have is taken for one."""


def compare_types(column: str, study: StudyFacts) -> OddSites:
    """Find the differences that the census shows."""
    kinds = study.kinds[column]
    held = [kind for kind in kinds if kind not in DIFFERENCES]
    return {
        site: "type" if kind in held else kind
        for site, kind in zip(study.sites, kinds, strict=True)
        if 2 * held.count(kind) <= len(held)
    }


def compare_columns(
    columns: Sequence[str], checks: DataChecks, study: StudyFacts
) -> Asking[dict[str, OddSites]]:
    """Find the differences in the values of each column, in two steps."""
    odd: dict[str, OddSites] = {column: {} for column in columns}
    compared = tuple(
        column
        for column in columns
        if len(study.sites_with(column, "number", "text")) >= study.rules.sites_min
        and not study.sites_with(column, "date")
    )
    if not compared:
        return odd
    poll = PollColumns(compared, len(study.sites), study.rules.cell_min, checks)
    flags = yield FlagColumns(poll, study.rows, (yield poll))
    for site, packed in zip(study.sites, flags, strict=True):
        for place, flag in _unpack(packed, len(compared), _FLAG_BITS).items():
            odd[compared[place]][site] = _FLAGS[flag]
    return odd


@dataclass(frozen=True, slots=True)
class PollColumns:
    """The `Votes` on each column. Each field is one long integer, with a few bits for a place."""

    TAG = "PollColumns"

    columns: tuple[str, ...]
    sites: int
    cell_min: int
    checks: DataChecks = field(compare=False)

    @property
    def shapes(self) -> tuple[tuple[int, int], ...]:
        """The places of each field of `Votes`, and the bits of a place."""
        vote, share = self.sites.bit_length(), (self.sites * _WHOLE).bit_length()
        codes = (len(MISSING_CODES), vote)
        return (SIZES, vote), (_BUCKETS + 1, vote), (_BUCKETS, share), codes, codes

    @property
    def layout(self) -> SumLayout:
        return tuple((len(self.columns), _bits_of(*shape)) for shape in self.shapes)

    def measure(self, rows: SiteRows) -> list[int]:
        tallies = tally_columns(rows, self.columns, self.checks)
        votes = [_vote(tally, self.cell_min) for tally in tallies]
        return [_pack(own[n], bits) for n, (_, bits) in enumerate(self.shapes) for own in votes]

    def read(self, total: Sequence[int], place: int) -> Votes:
        fields = zip(total[place :: len(self.columns)], self.shapes, strict=True)
        return Votes(*(_unpack(packed, *shape) for packed, shape in fields))


@dataclass(frozen=True, slots=True)
class FlagColumns:
    """For each site and column, one of `_FLAGS`."""

    TAG = "FlagColumns"

    poll: PollColumns
    rows: int
    total: Sequence[int] = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((self.poll.sites, _bits_of(len(self.poll.columns), _FLAG_BITS)),)

    def measure(self, rows: SiteRows) -> list[int]:
        poll, flags = self.poll, {}
        partner_rows = (self.rows - rows.count) / max(1, poll.sites - 1)
        for place, tally in enumerate(tally_columns(rows, poll.columns, poll.checks)):
            if tally.count < max(VALUES_MIN, poll.cell_min):
                continue
            own, votes = _vote(tally, poll.cell_min), poll.read(self.total, place)
            if _has_other_units(tally, own, votes):
                flags[place] = _FLAGS.index("units")
            elif _has_other_codes(tally, own, votes):
                flags[place] = _FLAGS.index("codes")
            elif _has_missing_code(tally, votes, partner_rows, poll.cell_min):
                flags[place] = _FLAGS.index("missing_code")
        return in_slot([_pack(flags, _FLAG_BITS)], rows.site, poll.sites)


def _vote(tally: ColumnTally, cell_min: int) -> Votes:
    votes = Votes(Counter(), Counter(), Counter(), Counter(), Counter())
    if tally.count < (least := max(VALUES_MIN, cell_min)):
        return votes
    frequent = Counter[int]()
    for level, count in (tally.levels or {}).items():
        if count >= max(2, cell_min):
            frequent[_bucket_of(level)] += count
    if 4 * frequent.total() >= 3 * tally.count:
        votes.levels.update([*frequent, _BUCKETS])
        rows = frequent.total()  # Shares of all rows would show how many are rare.
        votes.shares.update({at: round(_WHOLE * n / rows) for at, n in frequent.items()})
    # A constant, such as the number of a hospital's beds, may differ by any factor.
    if not tally.sizes.any() or max((tally.levels or {"": 0}).values()) > tally.count - cell_min:
        return votes
    if tally.sizes.sum() >= least:
        votes.medians[tally.size_at(50)] = 1
    for place, code in enumerate(MISSING_CODES):
        is_held, is_small = tally.coded[code] >= cell_min, abs(code) < _LARGE_CODE
        may_be_real = (is_held and is_small) or (code == 0 and votes.levels)
        if may_be_real or not _is_far(code, tally, cell_min - 1):
            votes.near[place] = 1
        elif not is_held and (tally.count >= 2 * VALUES_MIN or not is_small):
            votes.far[place] = 1
    return votes


def _has_other_units(tally: ColumnTally, own: Votes, votes: Votes) -> bool:
    """A factor of about 2 counts for a narrow distribution, and one of 8 for a wide one."""
    medians = sorted(votes.medians.elements())
    if not (own.medians and medians):
        return False
    signs = _UNIT_SIGNS[-1:] if own.levels else _UNIT_SIGNS  # The code 2 is not twice the code 1.
    return any(
        abs(usual - tally.size_at(50)) >= gap
        and not tally.size_at(percent) <= usual <= tally.size_at(100 - percent)
        for usual in (medians[(len(medians) - 1) // 2], medians[len(medians) // 2])
        for gap, percent, least in signs
        if tally.sizes.sum() >= least
    )


def _has_other_codes(tally: ColumnTally, own: Votes, votes: Votes) -> bool:
    """Whether the site lacks usual levels, and has unusual ones.

    That is no sign if it has only one class, or if the other sites have one or do not agree.
    """
    voters, held = votes.levels[_BUCKETS], {*map(_bucket_of, tally.levels or ())}
    if not own.levels or not tally.varies or voters < 2:
        return False
    others = {at: n / _WHOLE / (voters - 1) for at, n in (votes.shares - own.shares).items()}
    usual = [at for at in others if 2 * (votes.levels[at] - own.levels[at]) >= voters]
    if len(others) < 2 or sum(others[at] for at in usual) <= 0.5:
        return False
    lacking = sum(others[at] for at in usual if at not in held)
    unusual = [at for at in own.shares if 2 * votes.levels[at] <= voters]
    if lacking > 0.9:  # The 2 of a rare event may have too few rows for a vote, or the 1 elsewhere.
        return bool(unusual) or len(usual) > 1
    if len(usual) < 2 or not unusual:
        return False
    share = sum(own.shares[at] for at in unusual) / _WHOLE
    return lacking * tally.count >= _SURPRISE and lacking + share >= 0.3


def _has_missing_code(tally: ColumnTally, votes: Votes, partner_rows: float, cell_min: int) -> bool:
    """Whether a code lies far from the site's values, and other sites have nothing like it."""
    for place, code in enumerate(MISSING_CODES):
        count, far = tally.coded[code], votes.far[place]
        if count < cell_min or not _is_far(code, tally, count // 10):
            continue
        if far >= votes.near[place] and count * far * partner_rows >= _SURPRISE * tally.count:
            return True
        # 999 among values below 200 is a code even if all sites have it.
        is_alone = code < 0 or not tally.sizes[size_of(code / 5) :].any()
        if abs(code) >= _LARGE_CODE and is_alone and tally.varies and not votes.near[place]:
            return True
    return False


def _is_far(code: int, tally: ColumnTally, strays_max: int) -> bool:
    """An age of 99 is no code if others are 97, nor are 9 pregnancies if others had 6."""
    if code < 0:
        return tally.negative <= strays_max
    small = [(c, n) for c, n in tally.coded.items() if c != code and abs(c) < _LARGE_CODE]
    if not (count := int(tally.sizes.sum()) + sum(n for _, n in small)):
        return True
    mean = (tally.sum + sum(n * c for c, n in small)) / count
    variance = (tally.squares + sum(n * c * c for c, n in small)) / count - mean**2
    if code:
        strays = tally.sizes[size_of(min(code - 3, code * 7 / 8)) :].sum()
    else:
        strays = tally.sizes[: size_of(abs(mean) / 4)].sum()
    return bool(strays <= strays_max and (code - mean) ** 2 > 7 * variance)


def _bucket_of(level: str) -> int:
    is_code = len(level) <= 2 and level.isascii() and level.isdigit()
    return int(level) if is_code else crc32(level.encode()) % _BUCKETS


def _bits_of(places: int, bits: int) -> int:
    """Whole bytes, with the room that a `SumLayout` demands."""
    return (places * bits + 14) // 8 * 8


def _pack(counts: Mapping[int, int], bits: int) -> int:
    return sum(count << place * bits for place, count in counts.items())


def _unpack(packed: int, places: int, bits: int) -> Counter[int]:
    counts = Counter[int]()
    packed %= 1 << places * bits  # A site can send any number.
    while packed:
        place = (packed.bit_length() - 1) // bits
        counts[place], packed = divmod(packed, 1 << place * bits)
    return counts
