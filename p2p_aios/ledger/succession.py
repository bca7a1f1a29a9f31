"""The versions of one chapter: what they must have in common, and what follows the active one."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any

from p2p_aios.codec.versions import version_of
from p2p_aios.errors import Invalid, invariant
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.chapter import Chapter, Rule, Situation
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.units import Address


class Succession:
    """All versions of a chapter that a program contains.

    Versions that could not follow each other on one chain make the program fail at import.
    """

    def __init__(self, versions: Sequence[Chapter]) -> None:
        self.versions = tuple(sorted(versions, key=lambda chapter: chapter.version))
        self.name = self.versions[0].name
        for chapter in self.versions:
            late = [rule.action for rule in chapter.rules if chapter.schema < rule.action.SINCE]
            invariant(not late, f"{late} need a later schema version than {_called(chapter)} has")
        for earlier, later in pairwise(self.versions):
            _check_step(earlier, later)
        tables = [table for chapter in self.versions for table in chapter.tables]
        invariant(
            len({(table.prefix, table.kind) for table in tables})
            == len({table.prefix for table in tables}),
            f"a table of {self.name} changes its record type, but the old records stay in the "
            "state: add fields with `Since`, or use a new prefix",
        )

    def upgrade(self, env: Environment, before: int | None, after: int) -> None:
        """Prepare the state for version `after`. before: None if the chapter was not active."""
        if before is None:
            self._version(after).first_records(env.state)
            return
        for earlier, later in pairwise(self.versions):
            if not before < later.version <= after:
                continue
            if later.upgrade is not None:
                later.upgrade(env)
            elif later.first_records is not earlier.first_records:
                later.first_records(env.state)

    def rules(self, version: int) -> list[Rule[Any]]:
        """The rules while `version` is active. What began under an earlier one keeps its rules."""
        known: dict[type, dict[int, Rule[Any]]] = {}
        for chapter in self.versions:
            for rule in chapter.rules if chapter.version <= version else ():
                known.setdefault(rule.action, {})[chapter.version] = rule
        return [
            self._by_beginning(known[rule.action], version)
            if rule.began is not None and version > self.versions[0].version
            else rule
            for rule in self._version(version).rules
        ]

    def queries(self) -> list[Query[Any, Any]]:
        """One query of each name. It answers as the version that is active in the state."""
        known: dict[str, dict[int, Query[Any, Any]]] = {}
        for chapter in self.versions:
            for query in chapter.queries:
                known.setdefault(query.name, {})[chapter.version] = query
        first = self.versions[0].queries
        queries = []
        for by_version in known.values():
            oldest, *others = by_version.values()
            is_unchanged = oldest in first and all(query is oldest for query in others)
            queries.append(oldest if is_unchanged else self._by_active_version(by_version))
        return queries

    def _version(self, version: int) -> Chapter:
        return self.versions[version - self.versions[0].version]

    def _by_beginning(self, by_version: dict[int, Rule[Any]], active: int) -> Rule[Any]:
        """Fee and weight stay those of the active version: they follow from the action alone."""
        newest = by_version[active]
        began = newest.began
        assert began is not None

        def choose(state: State, action: Any) -> Rule[Any]:
            version = began(state, action) or active
            if version not in by_version or version_of(action) > self._version(version).schema:
                raise Invalid(
                    "action_too_new",
                    f"this began under version {version} of the chapter {self.name!r} and keeps "
                    "its rules, which do not have this action in this form",
                )
            return by_version[version]

        def is_free(here: Situation, sender: Address, action: Any) -> bool:
            decide = choose(here.state, action).is_free
            return decide is not None and decide(here, sender, action)

        def forward(part: str) -> Callable[[Any, Address, Any], Any]:
            return lambda where, sender, action: getattr(choose(where.state, action), part)(
                where, sender, action
            )

        return replace(
            newest,
            apply=forward("apply"),
            check=forward("check"),
            spends=forward("spends"),
            is_free=is_free if any(rule.is_free for rule in by_version.values()) else None,
        )

    def _by_active_version(self, by_version: dict[int, Query[Any, Any]]) -> Query[Any, Any]:
        newest = by_version[max(by_version)]
        invariant(
            all(
                (query.parameters, query.view) == (newest.parameters, newest.view)
                for query in by_version.values()
            ),
            f"{newest.name} changes its types, which clients know: add fields with `Since`",
        )

        def project(state: State, params: Params, asked: Any) -> Any:
            active = active_version(state, self.name) or self.versions[0].version
            reached = [version for version in by_version if version <= active]
            if not reached:
                raise Invalid(
                    "chapter_inactive",
                    f"{newest.name} needs version {min(by_version)} of the chapter {self.name!r}, "
                    "which the chain does not follow at this height",
                )
            return by_version[max(reached)].project(state, params, asked)

        return replace(newest, project=project)


def _check_step(earlier: Chapter, later: Chapter) -> None:
    invariant(later.version != earlier.version, "a chapter version is listed twice")
    invariant(
        later.version == earlier.version + 1,
        f"the version after {_called(earlier)} is missing, and with it its upgrade step",
    )
    invariant(later.schema >= earlier.schema, f"{_called(later)} goes back to an older schema")
    continuing = {rule.action for rule in later.rules if rule.began is not None}
    lost = [rule.action for rule in earlier.rules if rule.began and rule.action not in continuing]
    invariant(not lost, f"{_called(later)} must keep {lost} with `began`, for what is still open")


def _called(chapter: Chapter) -> str:
    return f"{chapter.name} {chapter.version}"
