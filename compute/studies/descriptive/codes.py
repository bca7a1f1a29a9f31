"""Whether the sites have the same codes behind their value labels, and so one order of levels.

Each site that has a code adds 1, c and c². All have the same exactly if nΣc² = (Σc)².
"""

import json
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.derived.codes import codebook_of
from compute.studies.result import in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows, match_column, spell_level
from compute.studies.spelling import level_key
from p2p_aios.crypto.hashing import sha256
from p2p_aios.tables.variables import means_missing

_POWER_BITS: Final = 144


def order_by_codes(column: str, levels: Sequence[str], study: StudyFacts) -> Asking[list[str]]:
    """Sort levels by their codes, with "Don't know" last. Empty if the sites give no one order."""
    total = yield SumLevelCodes(column, tuple(levels))
    codes = {}
    for place, level in enumerate(levels):
        if (bits := _read_common(*total[3 * place : 3 * place + 3])) is not None:
            (codes[level],) = struct.unpack(">d", bits.to_bytes(8))
    if len({*codes.values()}) < len(levels):
        study.warnings.append(
            f"The sites have different codes or labels in column {in_quotes(column)}, so its "
            "levels are sorted by name. To give them an order, use factor() in --derive."
        )
        return []
    return sorted(levels, key=lambda level: (means_missing(level), codes[level]))


def compare_codebooks(column: str, study: StudyFacts) -> Asking[list[str]]:
    """Say if the codes of a column, which count as numbers, may differ or be absent at a site."""
    sites, *sums = yield MarkCodebook(column)
    findings = []
    if sites and _read_common(sites, *sums) is None:
        findings.append(
            f"The codes of column {in_quotes(column)} are used as numbers, but the sites label "
            "them differently. Unless each code means the same everywhere, the result is wrong."
        )
    if 0 < sites < study.kinds.get(match_column(column, study.kinds), ()).count("text"):
        findings.append(
            f"The codes of column {in_quotes(column)} are used as numbers, but some sites have "
            "only words there, which count as missing. To number the words at all sites, use "
            "as.numeric(factor(COLUMN, levels = c(…)))."
        )
    return findings


@dataclass(frozen=True, slots=True)
class SumLevelCodes:
    TAG = "SumLevelCodes"

    column: str
    levels: tuple[str, ...]

    @property
    def layout(self) -> SumLayout:
        return ((3 * len(self.levels), _POWER_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        codes = codebook_of(self.column, rows.codebooks).codes
        packed = {level_key(text): struct.pack(">d", code + 0.0) for text, code in codes.items()}
        return [n for level in self.levels for n in _powers(packed.get(level_key(level)))]


@dataclass(frozen=True, slots=True)
class MarkCodebook:
    """A hash of a site's labels. Codes without a label are left out, since they come from rows."""

    TAG = "MarkCodebook"

    column: str
    layout: SumLayout = ((3, _POWER_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        codes = codebook_of(self.column, rows.codebooks).codes
        labels = [
            (level_key(text), code)
            for text, code in codes.items()
            if text != spell_level(code) and not means_missing(text)
        ]
        return _powers(sha256(json.dumps(labels).encode())[:8] if codes else None)


def _powers(value: bytes | None) -> list[int]:
    return [0 if value is None else int.from_bytes(value) ** power for power in range(3)]


def _read_common(sites: int, total: int, squares: int) -> int | None:
    return total // sites if sites and sites * squares == total**2 else None
