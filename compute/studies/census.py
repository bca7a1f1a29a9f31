"""The first steps of every study: is the cohort large enough, and which site has which columns?"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, get_args

from compute.features.document import ColumnType
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, in_slot
from compute.studies.derived.codes import codebook_of
from compute.studies.result import in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import CellKind, RowNeeds, SiteRows, distinct_columns
from compute.studies.rules import DisclosureRules, strictest
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted

CENSUS_STEPS_MAX: Final = 3
_KINDS: Final[tuple[CellKind, ...]] = get_args(CellKind)
_CODED, _RESPELLED = 8, 16
"""Bits that a site adds to the number of a column's kind."""
_TYPED: Final = 32
"""A site adds so many times the number of a column's `ColumnType`."""


def take_census(
    needs: RowNeeds,
    sites: tuple[str, ...],
    site_rules: tuple[DisclosureRules, ...],
    salt: bytes,
    version: int,
    checked: tuple[str, ...] = (),
) -> Asking[StudyFacts]:
    """Raises Invalid: `unknown_column`, `cohort_too_small`. It counts only exact tables.

    checked: further columns, which any site may lack.
    """
    count, rules = len(sites), strictest(site_rules)
    if needs.privacy or needs.app:
        return StudyFacts(sites, site_rules, rules, salt, 0, 0, {}, version=version)
    columns = (yield from _find_columns(count)) if needs.columns is None else needs.columns
    counted = (*columns, *checked)
    rows, incomplete, filled, *codes = yield CountRows(counted, count)
    kinds = {
        name: tuple(_KINDS[code % _CODED] for code in codes[place :: len(counted)])
        for place, name in enumerate(counted)
    }
    study = StudyFacts(
        sites, site_rules, rules, salt, rows, incomplete, kinds, count - filled, version=version
    )
    marked = [*zip(map(column_key, counted * count), codes, strict=True)]
    coded, respelled = (
        frozenset(key for key, code in marked if code & bit) for bit in (_CODED, _RESPELLED)
    )
    study = replace(study, coded=coded, respelled=respelled)
    if version > 3:
        study = _add_types(study, counted, codes)
    for name in columns:
        lacking = study.sites_with(name, "absent")
        if len(lacking) == count or (lacking and name in needs.complete):
            raise Invalid(
                "unknown_column", f"column {quoted(name)} is not offered at {listed(lacking)}"
            )
    # One message for both causes and for no rows at all, so that it does not find a person.
    if rows < rules.cohort_min or filled < rules.sites_min:
        why = f"the sites demand at least {rules.cohort_min} complete rows"
        if rules.sites_min > 1:
            why += f", from {rules.sites_min} sites or more"
        why += "; choose a wider cohort, or columns with fewer gaps"
        raise Invalid("cohort_too_small", why)
    if filled < count:
        study.warnings.append(
            f"Only {filled} of the {count} sites gave rows. The rest have none in the cohort, or "
            "none without missing values. Check that all sites use the same codes and units."
        )
    return study


@dataclass(frozen=True, slots=True)
class CountRows:
    TAG = "CountRows"

    columns: tuple[str, ...]
    sites: int

    @property
    def layout(self) -> SumLayout:
        return ((3, COUNT_BITS), (self.sites * len(self.columns), 16))

    def measure(self, rows: SiteRows) -> list[int]:
        kinds = [_mark_kind(name, rows) for name in self.columns]
        return [rows.count, rows.incomplete, rows.count > 0, *in_slot(kinds, rows.site, self.sites)]


def _mark_kind(column: str, rows: SiteRows) -> int:
    coded = _CODED if codebook_of(column, rows.codebooks).codes else 0
    respelled = _RESPELLED if column_key(column) in map(column_key, rows.respelled) else 0
    typed = _TYPED * rows.types.get(column_key(column), 0)
    return _KINDS.index(rows.kind_of(column)) + coded + respelled + typed


def _add_types(study: StudyFacts, counted: Sequence[str], codes: Sequence[int]) -> StudyFacts:
    """Note the types of the columns. Name the unit of durations, and zones that some sites lack."""
    types = {}
    for place, name in enumerate(counted):
        numbers = [code // _TYPED for code in codes[place :: len(counted)]]
        if known := [kind for kind in ColumnType if kind in numbers]:
            types[column_key(name)] = known[0]
        own = [*zip(study.sites, study.kinds[name], numbers, strict=True)]
        if ColumnType.DURATION in known:
            plain = (site for site, kind, number in own if kind == "number" and not number)
            study.unlike[column_key(name)] = dict.fromkeys(plain, "unit")
            study.warnings.append(
                f"Column {in_quotes(name)} has durations, which count as seconds."
            )
        local = [site for site, kind, number in own if kind == "date" and not number]
        if ColumnType.ZONED in known and local:
            study.unlike[column_key(name)] = dict.fromkeys(local, "zone")
            study.warnings.append(
                f"Column {in_quotes(name)} has a time zone at some sites, but none at "
                f"{', '.join(map(in_quotes, local))}, where its times count as UTC."
            )
    return replace(study, types=types)


def _find_columns(sites: int) -> Asking[tuple[str, ...]]:
    """Of several sites with the same columns, only the first spells them."""
    marks = yield MarkColumns(sites)
    digests, sizes = marks[::2], marks[1::2]
    sizes = [size * (digests.index(digests[site]) == site) for site, size in enumerate(sizes)]
    spelled = yield SpellColumns(tuple(sizes))
    lists = (json.loads(n.to_bytes(size)) for n, size in zip(spelled, sizes, strict=True) if size)
    return distinct_columns(str(name) for names in lists for name in names)


@dataclass(frozen=True, slots=True)
class MarkColumns:
    TAG = "MarkColumns"

    sites: int

    @property
    def layout(self) -> SumLayout:
        return ((2 * self.sites, 136),)

    def measure(self, rows: SiteRows) -> list[int]:
        names = _names(rows)
        return in_slot([int.from_bytes(sha256(names)[:16]), len(names)], rows.site, self.sites)


@dataclass(frozen=True, slots=True)
class SpellColumns:
    TAG = "SpellColumns"

    sizes: Sequence[int]

    @property
    def layout(self) -> SumLayout:
        return tuple((1, 8 * max(0, size) + 8) for size in self.sizes)

    def measure(self, rows: SiteRows) -> list[int]:
        names = int.from_bytes(_names(rows)) if self.sizes[rows.site] else 0
        return in_slot([names], rows.site, len(self.sizes))


def _names(rows: SiteRows) -> bytes:
    return json.dumps(list(rows.kinds)).encode()
