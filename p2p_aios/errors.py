"""The kinds of error, their codes, and what a program can do about them.

Every error has a code, which also appears in receipts and RPC errors. Codes are part of the
interface: new ones may be added, but a code is never renamed. Codes are for people. A program
decides by the kind of an error and by its traits, which are declared where it is raised.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum
from typing import Any, ClassVar, Self


class Trait(IntEnum):
    """What a program asks of an error. Traits travel with it, as numbers or names, which are
    therefore never reused.

    Another machine's traits are hints: whoever acts on one does so a bounded number of times, and
    nobody skips a check for one.
    """

    AGAIN = 1
    """The same question may be answered if it is asked again."""
    ELSEWHERE = 2
    """Another node may answer it."""
    UNDECIDED = 3
    """What was asked for may have been done all the same."""
    EARLY = 4
    """The next blocks may bring what is missing."""
    LATER = 5
    """It may be accepted once the account's state has changed, signed anew."""
    OUTRUN = 6
    """Other transactions of the account came first: sign again with the next nonce."""
    PAST = 7
    """This transaction comes too late; it may be in a block already."""
    UNPROVEN = 8
    """The answer's proof is wrong, or older than what is known."""
    GONE = 9
    """It is not kept any more."""
    BEHIND = 10
    """This client is too far behind to go on; another node does not help."""
    SLOW = 11
    """The peer was too slow."""
    MALFORMED = 12
    """The peer broke the protocol."""
    UNSERVED = 13
    """No peer serves the blob."""
    UNFIT = 14
    """A learning task's or job's own blobs are at fault: nobody can calculate it."""
    FULL = 15
    """No place is left for it there. Another choice may still have one."""
    ABSENT = 16
    """The chain has no such thing. With a checkpoint, this is proven."""


class AiosError(Exception):
    """Base class of the three errors below. It is never raised itself."""

    kind: ClassVar[str] = "error"

    def __init__(self, code: str, message: str, *traits: Trait, **details: Any) -> None:
        super().__init__(message)
        self.code = code
        """Identifier for people and receipts, in snake_case. It never changes."""
        self.message = message
        """A message for people: what is wrong, and what to do."""
        self.details = details
        """Values for programs. They can be written as JSON."""
        self.traits = frozenset(traits)

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"

    def again(self) -> Self:
        """A copy to keep or raise. A raised exception keeps the variables on its way in memory."""
        return type(self)(self.code, self.message, *self.traits, **self.details)

    def has(self, *traits: Trait) -> bool:
        """Whether it has any of these."""
        return not self.traits.isdisjoint(traits)

    def mark(self, *traits: Trait) -> None:
        """Add traits that only the caller knows."""
        self.traits |= set(traits)


class Invalid(AiosError):
    """The other side made an error: the same request will fail again."""

    kind = "invalid"


@contextmanager
def marking(*traits: Trait) -> Iterator[None]:
    """Add traits to each Invalid that is raised inside; also a decorator."""
    try:
        yield
    except Invalid as fault:
        fault.mark(*traits)
        raise


class Unavailable(AiosError):
    """Nobody made an error: try again later, or ask another node."""

    kind = "unavailable"


class Corrupt(AiosError):
    """Our own data on disk is damaged: the process must stop."""

    kind = "corrupt"


class Outdated(Corrupt):
    """This program is too old for its chain: the process must stop."""


def is_corrupt(error: Exception) -> bool:
    """Whether `error` is or contains a Corrupt. Such an error must never be ignored."""
    if isinstance(error, ExceptionGroup):
        return error.subgroup(Corrupt) is not None
    return isinstance(error, Corrupt)


def first_error(
    group: BaseExceptionGroup[BaseException],
    *kinds: type[BaseException] | tuple[type[BaseException], ...],
) -> BaseException:
    """The first error of the first of these kinds that a group contains, or else the group."""
    for kind in kinds:
        found: BaseException | None = group.subgroup(kind)
        while isinstance(found, BaseExceptionGroup):
            found = found.exceptions[0]
        if found is not None:
            return found
    return group


class InvariantBroken(BaseException):
    """Our program has an error. This is not an `Exception`, so that no handler ignores it."""


def invariant(condition: bool, why: str) -> None:
    """Stop if an impossible state occurs. Unlike `assert`, this also works with `python -O`."""
    if not condition:
        raise InvariantBroken(why)


def require[T](value: T | None, why: str) -> T:
    """The value, which cannot be None. Stops as `invariant` if it is."""
    if value is None:
        raise InvariantBroken(why)
    return value
