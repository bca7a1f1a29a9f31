"""Whether a well-known open licence says something else than the terms of use of a dataset.

An open licence lets everybody share the data, and cannot be taken back. Outside tools read the
licence, and the chain enforces the terms. So the two must agree. Other licences are not judged.
"""

import re
from typing import Final
from urllib.parse import unquote

from p2p_aios.types.datasets import PROMISES, Use, UseTerms

_OPEN: Final = re.compile(
    r"-(cc-?by|cc-?0|cc-zero|cc-pd[a-z]*|creativecommons-org-(licenses|publicdomain)"
    r"|creative-commons|public-domain|odbl|odc-by|pddl|opendatacommons-org|cdla|o-uda"
    r"|ogl|open-government-licence|dl-de|etalab|mit(?!-edu)|apache|0?bsd|[al]?gpl(v\d)?|mpl"
    r"|unlicense|opensource-org)-"
)
"""SPDX identifiers, addresses and usual names, as `_words` writes them."""
_NON_COMMERCIAL: Final = re.compile(r"-(nc|non-?commercial)-")


def find_contradiction(licence: str, terms: UseTerms) -> str | None:
    """A sentence that says how the two differ, or None."""
    words = _words(licence)
    if not _OPEN.search(words):
        return None
    is_commercial = not _NON_COMMERCIAL.search(words)
    limits = {
        "research about health only": Use.HEALTH_RESEARCH in terms.codes,
        "no commercial use": is_commercial and forbids_commerce(terms),
        "some accounts only": terms.users is not None,
        "a time limit": terms.until is not None,
        "promises of each user": not PROMISES.isdisjoint(terms.codes),
    }
    if stated := [limit for limit, is_stated in limits.items() if is_stated]:
        purpose = "any purpose" if is_commercial else "any non-commercial purpose"
        return (
            f"the licence lets everybody use and share the data for {purpose}, for ever, but the "
            f"terms say: {', '.join(stated)}"
        )
    if not is_commercial and not forbids_commerce(terms):
        return "the licence forbids commercial use, but the terms allow it"
    return None


def forbids_commerce(terms: UseTerms) -> bool:
    """Whether the chain refuses commercial tasks. Unlike DUO, it does so for all research data."""
    return not set(terms.codes) <= {Use.NO_RESTRICTION, *PROMISES}


def _words(licence: str) -> str:
    """`-cc-by-4-0-` for `CC BY 4.0`."""
    return re.sub(r"[^a-z0-9]+", "-", f" {unquote(licence).lower()} ")
