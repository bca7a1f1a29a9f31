"""Takes `(1 | site)` out of a formula, and refuses all other random effects by name."""

import re
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

_QUOTED: Final = re.compile(r"""`[^`]*`|'[^']*'|"[^"]*\"""")
_ONLY: Final = "the only random effect is (1 | site), an intercept for each site of the study"


def split_random(text: str) -> tuple[str, bool]:
    """Return the formula of the fixed effects, and whether it had the random intercept.

    Raises Invalid(`formula_malformed`).
    """
    terms = _find_random_terms(text)
    if not terms:
        return text, False
    for start, bar, stop in terms:
        group = text[bar : stop - 1].strip("| `")
        if text[start + 1 : bar].strip() != "1":
            unsupported = "random slopes"
        elif len(terms) > 1 or "/" in group or ":" in group:
            unsupported = "further levels of random effects"
        elif column_key(group) != "site":
            unsupported = f"random intercepts for other groups, such as {quoted(group)},"
        else:
            continue
        raise Invalid("formula_malformed", f"{unsupported} are not supported; {_ONLY}")
    ((start, _, stop),) = terms
    before, after = text[:start].rstrip(), text[stop:].strip()
    if not before.endswith(("+", "~")) or after[:1] not in ("", "+", "-"):
        raise Invalid("formula_malformed", "add (1 | site) to the other terms with +")
    before = before + " 1" if before.endswith("~") else before[:-1].rstrip()
    return f"{before} {after}".rstrip(), True


def _find_random_terms(text: str) -> list[tuple[int, int, int]]:
    """Find start, bar and end of each outermost `( | )` that is no call, as `I(a | b)` is."""
    bare = _QUOTED.sub(lambda match: "_" * len(match[0]), text)
    terms, depth, start, bar = [], 0, 0, 0
    for place, sign in enumerate(bare):
        if sign == "(":
            if depth == 0:
                start, bar = place, 0
            depth += 1
        elif sign == "|" and depth == 1:
            bar = bar or place
        elif sign == ")":
            depth -= 1
            if depth == 0 and bar and not bare[:start].rstrip()[-1:].isalnum():
                terms.append((start, bar, place + 1))
    return terms
