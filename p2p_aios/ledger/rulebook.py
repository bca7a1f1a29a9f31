"""The chapters that a program contains, in the order in which each block runs them.

The state says which editions of them the chain uses (`activation`), and the rulebook finds their
rules. A rulebook may contain more chapters than the chain uses. It may also contain several
versions of a chapter, so that old blocks can be executed again.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import fields, replace
from functools import lru_cache
from typing import Any, Final

from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.errors import Invalid, Outdated, invariant
from p2p_aios.ledger.activation.records import ACTIVE
from p2p_aios.ledger.bounds import check_params
from p2p_aios.ledger.chapter import Chapter, Rule
from p2p_aios.ledger.inclusion import fee_of, weight_of
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Table
from p2p_aios.params import ADJUSTABLE, Params
from p2p_aios.types.action import Action
from p2p_aios.types.activation import Edition
from p2p_aios.types.transaction import CheckedTransaction

EDITIONS_REMEMBERED: Final = 16
"""Sets of editions whose rules stay in memory. More than one is needed, because blocks of two
epochs may be executed at the same time."""


class Rules:
    """The rules for one block."""

    def __init__(self, chapters: tuple[Chapter, ...], adjusted: dict[str, Any]) -> None:
        self.chapters = chapters
        """In the order of the rulebook."""
        self._adjusted = adjusted
        self._rules = {rule.action: rule for chapter in chapters for rule in chapter.rules}

    def find(self, action: Action) -> Rule[Any]:
        """Raises Invalid(`unknown_action`)."""
        rule = self._rules.get(type(action))
        if rule is None:
            raise Invalid("unknown_action", "no active chapter has this action")
        return rule

    def weigh(self, transaction: CheckedTransaction) -> int:
        """As `weight_of`. If no chapter has the action, only the bytes count."""
        rule = self._rules.get(type(transaction.body.action))
        return len(transaction.raw) if rule is None else weight_of(rule, transaction)

    def params(self, genesis: Params) -> Params:
        """The protocol parameters after the changes by the editions."""
        return replace(genesis, **self._adjusted) if self._adjusted else genesis


class Rulebook:
    """All chapters of a program.

    Each action, event and table belongs to one chapter. Otherwise the program fails at import.
    """

    def __init__(self, kernel: Chapter, chapters: Iterable[Chapter]) -> None:
        """`kernel` is always active. The state says which of the other `chapters` are."""
        self._kernel = kernel
        self.chapters = (kernel, *chapters)
        self._known = {(each.name, each.version): each for each in self.chapters}
        invariant(len(self._known) == len(self.chapters), "a chapter version is listed twice")
        _check_owners(self.chapters)
        self.queries: tuple[Query[Any, Any], ...] = tuple(
            query for chapter in self.chapters for query in chapter.queries
        )
        """What clients can read."""
        self.tables: dict[bytes, Table[Any]] = {
            table.prefix: table for chapter in self.chapters for table in chapter.tables
        }
        """Tables by prefix."""
        rules = [rule for chapter in self.chapters for rule in chapter.rules]
        self._latest = {rule.action: rule for rule in rules}
        self._priorities = {rule.action: rule.priority for rule in rules}
        events = {event for chapter in self.chapters for event in chapter.events}
        self.vocabulary = Vocabulary((*self._latest, *events))
        self._select = lru_cache(EDITIONS_REMEMBERED)(self._find)

    def rules(self, state: State) -> Rules:
        """The rules for the block after `state`, unless this block activates others.

        Raises Outdated if the chain uses an edition that this program does not contain.
        """
        return self._select(state.require(ACTIVE).editions)

    def chapter(self, edition: Edition) -> Chapter:
        """The chapter with the rules of an edition. Raises Outdated if there is none."""
        chapter = self._known.get((edition.chapter, edition.version))
        if chapter is None:
            raise Outdated(
                "chapter_unknown",
                f"the chain uses version {edition.version} of its chapter {edition.chapter!r}, "
                "which this program does not contain; install a newer version of AIOS",
            )
        return chapter

    def is_sound(self, edition: Edition, genesis: Params) -> bool:
        """Whether the chapter accepts the edition's parameters. Raises Outdated."""
        chapter = self.chapter(edition)
        if chapter.parameters is None:
            return not edition.parameters
        try:
            if chapter.adjusts_genesis:
                check_params(replace(genesis, **self._adjustments(edition)))
            else:
                schema.decode(chapter.parameters, edition.parameters)
        except Invalid:
            return False
        return True

    def current_params(self, genesis: Params, editions: Iterable[Edition]) -> Params:
        """The parameters of a chain with these active editions, for clients.

        Editions that this program does not contain are passed over: it does not know their changes.
        """
        adjusted: dict[str, Any] = {}
        for edition in editions:
            if (edition.chapter, edition.version) in self._known:
                adjusted |= self._adjustments(edition)
        return replace(genesis, **adjusted)

    def fee_min(self, params: Params, size_bytes: int, action: Action | None = None) -> int:
        """Minimum fee of a transaction with this size and action."""
        rule = self._latest.get(type(action))
        more = 0 if rule is None else rule.weight(action) + rule.stores(params, action)
        return fee_of(params, size_bytes + more)

    def least_fee(self, params: Params, transaction: CheckedTransaction) -> int:
        """Minimum fee of this transaction."""
        return self.fee_min(params, len(transaction.raw), transaction.body.action)

    def priority(self, action: Action) -> int:
        """How many times the fee counts when transactions compete for space in a block."""
        return self._priorities.get(type(action), 1)

    def _find(self, editions: tuple[Edition, ...]) -> Rules:
        active = {self._kernel, *map(self.chapter, editions)}
        adjusted: dict[str, Any] = {}
        for edition in editions:
            adjusted |= self._adjustments(edition)
        return Rules(tuple(chapter for chapter in self.chapters if chapter in active), adjusted)

    def _adjustments(self, edition: Edition) -> dict[str, Any]:
        """Genesis parameters that an edition replaces. Raises Invalid as `schema.decode`."""
        chapter = self.chapter(edition)
        if chapter.parameters is None or not chapter.adjusts_genesis or not edition.parameters:
            return {}
        found: Any = schema.decode(chapter.parameters, edition.parameters)
        return {field.name: getattr(found, field.name) for field in fields(found)}


def _check_owners(chapters: tuple[Chapter, ...]) -> None:
    """Check that each action, event, table prefix and replaced parameter belongs to one chapter.

    Versions of the same chapter may share them.
    """
    claims = {
        (claim, chapter.name)
        for chapter in chapters
        for claim in (
            *(rule.action for rule in chapter.rules),
            *chapter.events,
            *(table.prefix for table in chapter.tables),
            *_adjusted_names(chapter),
        )
    }
    twice = [claim for claim, count in Counter(claim for claim, _ in claims).items() if count > 1]
    invariant(not twice, f"two chapters define {twice}")


def _adjusted_names(chapter: Chapter) -> tuple[str, ...]:
    """Genesis parameters that a chapter can replace."""
    if chapter.parameters is None or not chapter.adjusts_genesis:
        return ()
    names = tuple(field.name for field in fields(chapter.parameters))
    wrong = set(names) - ADJUSTABLE
    invariant(not wrong, f"no chapter can change the parameters {sorted(wrong)}")
    return names
