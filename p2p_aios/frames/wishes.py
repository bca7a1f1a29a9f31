"""The options that all tasks take in Python, and messages that name them so."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from decimal import Decimal
from difflib import get_close_matches
from typing import Any, Final

from compute.sdk.batches import Confidentiality, Secrecy
from compute.sdk.trainings import FitOptions
from p2p_aios.crypto.keys import KeyPair, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.frames.access import GivenPath
from p2p_aios.frames.advice import READING, name_keywords
from p2p_aios.frames.job_keywords import Coins
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.units import Amount, parse_amount


@dataclass(frozen=True, slots=True)
class JobWishes:
    """The values of the keywords that `JobKeywords` explains. Raises Invalid(`wish_malformed`)."""

    max_cost: Coins | None = None
    local: bool = False
    quote: bool = False
    cancel: bool = False
    quiet: bool = False
    reading: TableOptions = DEFAULT_OPTIONS
    price: Coins | None = None
    part_rows: int | None = None
    window: int | None = None
    node: str | Sequence[str] = ()
    key: KeyPair | GivenPath = field(default="", repr=False)
    token: str | None = field(default=None, repr=False)
    checkpoint: GivenPath | None = None
    profile: str | None = None
    confidential: bool | None = None
    workers: str | Sequence[str] | None = None
    check: float | None = None
    twice: bool = False
    dispute: bool = True

    def __post_init__(self) -> None:
        if sum(map(bool, (self.local, self.quote, self.cancel))) > 1:
            raise wrong_wish("give only one of `local`, `quote` and `cancel`")
        if not isinstance(self.reading, TableOptions):
            raise wrong_wish("`reading` must be a p2p_aios.tables.options.TableOptions")
        for name in ("part_rows", "window"):
            if not isinstance(getattr(self, name), int | None):
                raise wrong_wish(f"`{name}` must be a whole number")
        for name in ("max_cost", "price"):
            self.amount(name)
        if self.confidential not in (True, False, None):
            raise wrong_wish("`confidential` must be True or False")
        for name in ("twice", "dispute"):
            if getattr(self, name) not in (True, False):
                raise wrong_wish(f"`{name}` must be True or False")
        self.confidentiality()

    def confidentiality(self) -> Secrecy:
        """Read the options that say who reads the rows. None if none is given."""
        is_usual = self.workers is None and self.check is None and not self.twice and self.dispute
        if self.confidential is None and is_usual:
            return None
        if self.confidential is not None and not self.confidential:
            if not is_usual:
                why = "`workers`, `check`, `twice` and `dispute` do not fit `confidential=False`"
                raise wrong_wish(why)
            return False
        named = name_columns(self.workers)
        # An empty list, or a used-up iterator, must not come to mean anybody.
        if self.workers is not None and not (named and isinstance(self.workers, Collection)):
            raise wrong_wish("`workers` must be a list with at least one address")
        try:
            workers = tuple(map(parse_address, named))
        except Invalid as fault:
            raise wrong_wish(f"`workers` takes addresses as texts: {fault.message}") from None
        try:
            return Confidentiality(workers, self.check, bool(self.twice), bool(self.dispute))
        except Invalid as fault:
            raise wrong_wish(reword(fault.message)) from None

    def amount(self, name: str) -> Amount | None:
        """Read an option that is given in AIOS."""
        if (coins := getattr(self, name)) is None:
            return None
        try:
            return parse_amount(
                f"{coins:.8f}" if isinstance(coins, float | Decimal) else f"{coins}"
            )
        except Invalid:
            raise wrong_wish(f"`{name}` must be an amount of AIOS, such as 12.5") from None


_PLAIN: Final = (
    *(own.name for kind in (JobWishes, FitOptions) for own in fields(kind)),
    *("keep", "positive", "threshold", "columns", "out"),
)
_ARGUMENTS: Final = {
    **READING,
    **{name: name for name in _PLAIN},
    **{name: f"{name}=True" for name in ("local", "quote", "overwrite", "confidential", "twice")},
    "public": "confidential=False",
    "worker": "workers",
    "no_dispute": "dispute=False",
    "force": "overwrite=True",
    "rpc": "node",
}


def read_wishes(options: Mapping[str, Any], others: Collection[str] = ()) -> JobWishes:
    """Read the options, and refuse unknown ones. others: those that the caller reads itself."""
    own = [wish.name for wish in fields(JobWishes)]
    for name in sorted(options.keys() - {*own, *others}):
        similar = get_close_matches(name, [*own, *others], 1)
        hint = f"is `{similar[0]}` meant?" if similar else f"there are {', '.join([*others, *own])}"
        raise wrong_wish(f"there is no option `{name}`; {hint}")
    wishes = JobWishes(**{name: options[name] for name in own if name in options})
    return replace(wishes, max_cost=None) if wishes.cancel else wishes


def name_columns(named: Any) -> tuple[str, ...]:
    """Read an option that names one column or several. pandas also has numbers as names."""
    if named is None:
        return ()
    is_single = isinstance(named, str) or not isinstance(named, Iterable)
    return (str(named),) if is_single else tuple(map(str, named))


def reword(message: str) -> str:
    """Put arguments of Python in place of the flags that a message names."""
    message = re.sub(r"\b([Rr]epeat the|same) command\b", r"\1 call", message)
    message = message.replace(" or name another output", "")
    return name_keywords(message.replace("`aios job cancel`", "`cancel=True`"), _ARGUMENTS)


def wrong_wish(why: str) -> Invalid:
    return Invalid("wish_malformed", why)
