"""The chapters that a program contains, in the order in which each block runs them.

The state says which editions of them the chain uses (`activation`), and the rulebook finds their
rules. A rulebook may contain more chapters than the chain uses. It may also contain several
versions of a chapter, so that old blocks can be executed again (`succession`).
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import fields, replace
from functools import lru_cache
from typing import Any, Final, TypeVar

from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Vocabulary, tags_of
from p2p_aios.codec.versions import FIRST_SCHEMA, version_of
from p2p_aios.errors import Invalid, Outdated, invariant
from p2p_aios.ledger.activation.records import ACTIVE, ActiveChapters
from p2p_aios.ledger.bounds import check_params
from p2p_aios.ledger.chapter import Chapter, Rule, stores_nothing
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.inclusion import fee_of, weight_of
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.succession import Succession
from p2p_aios.ledger.table import Table
from p2p_aios.params import ADJUSTABLE, Params
from p2p_aios.types.action import Action
from p2p_aios.types.activation import Edition
from p2p_aios.types.contracts import Preload
from p2p_aios.types.transaction import CheckedTransaction

P = TypeVar("P")
V = TypeVar("V")
EDITIONS_REMEMBERED: Final = 16
"""Sets of editions whose rules stay in memory. More than one is needed, because blocks of two
epochs may be executed at the same time."""


class Rules:
    """The rules for one block."""

    def __init__(
        self, rules: Mapping[Chapter, Iterable[Rule[Any]]], adjusted: dict[str, Any]
    ) -> None:
        self.chapters = tuple(rules)
        """In the order of the rulebook."""
        self._adjusted = adjusted
        self._rules = {
            rule.action: (rule, chapter.schema) for chapter in rules for rule in rules[chapter]
        }
        for action, (rule, schema_version) in self._rules.items():
            for guard in (guard for chapter in rules for guard in chapter.guards_of(rule)):
                self._rules[action] = guard.around(self._rules[action][0]), schema_version

    def find(self, action: Action) -> Rule[Any]:
        """Raises Invalid(`unknown_action`), also for an action that uses a later addition.

        A node without the addition cannot decode such an action. So both refuse its block.
        """
        rule, schema_version = self._rules.get(type(action), (None, FIRST_SCHEMA))
        if rule is None:
            raise Invalid("unknown_action", "no active chapter has this action")
        if version_of(action) > schema_version:
            raise Invalid(
                "unknown_action",
                "the action uses a field or value of newer rules, which the chain has not adopted",
            )
        return rule

    def weigh(self, transaction: CheckedTransaction) -> int:
        """As `weight_of`. If no chapter has the action, only the bytes count."""
        rule, _ = self._rules.get(type(transaction.body.action), (None, FIRST_SCHEMA))
        return len(transaction.raw) if rule is None else weight_of(rule, transaction)

    def preloads(self, transaction: CheckedTransaction) -> Sequence[Preload]:
        rule, _ = self._rules.get(type(transaction.body.action), (None, FIRST_SCHEMA))
        return () if rule is None else rule.preloads(transaction.body.action)

    def params(self, genesis: Params) -> Params:
        """The protocol parameters after the changes by the editions."""
        return replace(genesis, **self._adjusted) if self._adjusted else genesis


class Rulebook:
    """All chapters of a program.

    Each action, event and table belongs to one chapter. Otherwise the program fails at import.
    """

    def __init__(self, kernel: Chapter, chapters: Iterable[Chapter]) -> None:
        """`kernel`, or a later version of it, is always active. The state says which of the other
        `chapters` are."""
        self._kernel = Edition(kernel.name, kernel.version)
        self.chapters = (kernel, *chapters)
        self._known = {(each.name, each.version): each for each in self.chapters}
        self._successions = {
            name: Succession([chapter for chapter in self.chapters if chapter.name == name])
            for name, _ in self._known
        }
        _check_owners(self.chapters)
        self.newest = tuple(
            Edition(name, succession.versions[-1].version)
            for name, succession in sorted(self._successions.items())
        )
        """The last version of each chapter, without parameters, ascending by name."""
        self.queries: tuple[Query[Any, Any], ...] = tuple(
            query for succession in self._successions.values() for query in succession.queries()
        )
        """What clients can read. Each follows the active version of its chapter."""
        following = {query.name: query for query in self.queries}
        self._following = {
            query: following[query.name] for chapter in self.chapters for query in chapter.queries
        }
        self.tables: dict[bytes, Table[Any]] = {
            table.prefix: table for chapter in self.chapters for table in chapter.tables
        }
        """Tables by prefix. A prefix has the same record type in all versions."""
        self._versions: dict[type[Action], dict[tuple[str, int], Rule[Any]]] = {}
        for edition, chapter in self._known.items():
            for rule in chapter.rules:
                self._versions.setdefault(rule.action, {})[edition] = rule
        self._priorities = {
            action: max(rule.priority for rule in rules.values())
            for action, rules in self._versions.items()
        }
        urgent = (action for action, times in self._priorities.items() if times > 1)
        self.urgent_tags = {tag for action in urgent for tag in tags_of(action)}
        """Of the actions that have a `priority`."""
        events = {event for chapter in self.chapters for event in chapter.events}
        self.vocabulary = Vocabulary((*self._versions, *events))
        self._select = lru_cache(EDITIONS_REMEMBERED)(self._find)
        self._latest: tuple[ActiveChapters, Rules] | None = None
        """Each admission asks for the rules, and nearly always with the same decoded record."""

    def rules(self, state: State) -> Rules:
        """The rules for the block after `state`, unless this block activates others.

        Raises Outdated if the chain uses an edition that this program does not contain.
        """
        active, latest = state.require(ACTIVE), self._latest
        if latest is None or latest[0] is not active:
            latest = self._latest = active, self._select(active.editions)
        return latest[1]

    def query(self, query: Query[P, V]) -> Query[P, V]:
        """The query that answers in place of `query`: as the version that the state follows."""
        return self._following.get(query, query)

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
            if not edition.parameters and (chapter.adjusts_genesis or chapter.has_defaults):
                return True
            parameters: Any = schema.decode(chapter.parameters, edition.parameters)
        except Invalid:
            return False
        return version_of(parameters) <= chapter.schema

    def complete(self, adopted: Edition, before: Edition | None, genesis: Params) -> Edition | None:
        """The edition that follows `before`. None if its chapter refuses its parameters.

        A new version that names no parameters keeps those that the chain has. Raises Outdated.
        """
        has_parameters = self.chapter(adopted).parameters is not None
        if before and before.version != adopted.version and has_parameters:
            adopted = replace(adopted, parameters=adopted.parameters or before.parameters)
        return adopted if self.is_sound(adopted, genesis) else None

    def upgrade(self, env: Environment, before: Edition | None, edition: Edition) -> None:
        """Prepare the state for an edition: the first records, or each step from `before` on."""
        if before is None and edition.chapter == self._kernel.chapter:
            before = self._kernel
        reached = None if before is None else before.version
        self._successions[edition.chapter].upgrade(env, reached, edition.version)

    def current_params(self, genesis: Params, editions: Iterable[Edition]) -> Params:
        """The parameters of a chain with these active editions, for clients.

        Editions that this program does not contain are passed over: it does not know their changes.
        """
        adjusted: dict[str, Any] = {}
        for edition in editions:
            if (edition.chapter, edition.version) in self._known:
                adjusted |= self._adjustments(edition)
        return replace(genesis, **adjusted)

    def fee_min(
        self,
        params: Params,
        size_bytes: int,
        action: Action | None = None,
        editions: Sequence[Edition] = (),
    ) -> int:
        """Minimum fee of a transaction with this size and action.

        editions: those that the chain follows. Their versions and parameters count. Without them,
        the fee is enough for every version that this program contains.
        """
        params = self.current_params(params, editions) if editions else params
        versions = {} if action is None else self._versions.get(type(action), {})
        named = [(edition.chapter, edition.version) for edition in editions]
        rules = [versions[name] for name in named if name in versions] or versions.values()
        more = max((rule.paid_bytes(params, action) for rule in rules), default=0)
        return fee_of(params, size_bytes + more)

    def least_fee(
        self, params: Params, transaction: CheckedTransaction, editions: Sequence[Edition] = ()
    ) -> int:
        """Minimum fee of this transaction, as `fee_min`."""
        return self.fee_min(params, len(transaction.raw), transaction.body.action, editions)

    def has_one_fee(self, action: Action) -> bool:
        """Whether the fee of the action is the same in all editions of its chapter."""
        rules = self._versions.get(type(action), {}).values()
        # What an action stores may depend on parameters.
        stores = any(rule.stores is not stores_nothing for rule in rules)
        return not stores and len({(rule.weight, rule.preloads) for rule in rules}) <= 1

    def priority(self, action: Action) -> int:
        """How many times the fee counts when transactions compete for space in a block.

        Nodes need not agree on it. It is the highest of all versions.
        """
        return self._priorities.get(type(action), 1)

    def is_lasting(self, action: Action) -> bool:
        """As `Rule.is_lasting`, in any version."""
        return any(rule.is_lasting for rule in self._versions.get(type(action), {}).values())

    def _find(self, editions: tuple[Edition, ...]) -> Rules:
        by_name = {edition.chapter: edition for edition in (self._kernel, *editions)}
        active = set(map(self.chapter, by_name.values()))
        adjusted: dict[str, Any] = {}
        for edition in editions:
            adjusted |= self._adjustments(edition)
        rules = {
            chapter: self._successions[chapter.name].rules(chapter.version)
            for chapter in self.chapters
            if chapter in active
        }
        return Rules(rules, adjusted)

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
