"""Standing rules, which approve the usual requests in the owner's place."""

from dataclasses import dataclass
from typing import Annotated, Final

from compute.contributor.approval.parties import Parties
from compute.contributor.approval.request import (
    TASK_REQUEST,
    RequestedColumn,
    RequestParty,
    Sentences,
    SiteRequest,
)
from compute.studies.registry import KINDS
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.membership.naming import fold_name
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.tables.names import column_key
from p2p_aios.types.privacy import Guarantee
from p2p_aios.units import FIXED_ONE, Address, Hash

USES_MAX: Final = 10_000
_WITHOUT_EXACT_SUMS: Final = {TASK_REQUEST, *(kind.name for kind in KINDS if kind.is_private)}
"""Kinds of request: learning tasks, and the studies with an ε."""


@dataclass(frozen=True, slots=True)
class AllowedDerivation:
    """As in `RequestedColumn`."""

    name: Sentences
    definition: Sentences
    digest: Hash

    def __str__(self) -> str:
        return f"[{self.definition}]"


@dataclass(frozen=True, slots=True)
class StandingRule:
    """A request must meet all of its conditions. An empty one allows all, except in `derived`."""

    submitters: Parties = ()
    kinds: DataTexts = ()
    tables: DataTexts = ()
    columns: DataTexts = ()
    needs_masks: bool = False
    weakest: Guarantee | None = None
    policy: Address | None = None
    cohorts: Annotated[DataTexts, Since(4)] = ()
    """As `SiteRequest.cohort` spells them."""
    uses_max: Annotated[Annotated[int, Range(1, USES_MAX)] | None, Since(4)] = None
    """The tasks and studies that it may approve."""
    derived: Annotated[tuple[AllowedDerivation, ...], Size(0, 1024), Since(4)] = ()
    """The only derived columns that it approves."""

    @property
    def id(self) -> str:
        return sha256(schema.encode(self)).hex()[:8]

    @property
    def risks(self) -> list[str]:
        """What a submitter can do with exact studies, because the rule lacks a limit."""
        if self.weakest or self.policy or (self.kinds and set(self.kinds) <= _WITHOUT_EXACT_SUMS):
            return []
        risks = []
        if not self.cohorts:
            risks.append(
                "It allows any cohort, and a chosen cohort can show one person's value. Concerns "
                'catch only some such cohorts. Limit it with --cohort "all rows", or list them.'
            )
        if self.uses_max is None:
            risks.append(
                "It allows any number of studies, and many results together can show single "
                "values. Limit it with --uses."
            )
        return risks

    def covers(self, request: SiteRequest) -> bool:
        """Apart from the number of its uses."""
        columns = {*map(column_key, self.columns)}
        most, given = self.weakest, request.guarantee
        if most and not (given and given.epsilon <= most.epsilon and given.delta <= most.delta):
            return False
        return (
            (not self.submitters or any(_means(s, request.submitter) for s in self.submitters))
            and (not self.kinds or request.kind in self.kinds)
            and (not self.tables or request.data.table in self.tables)
            and (not columns or columns.issuperset(map(column_key, request.data.columns)))
            and (request.is_masked or not self.needs_masks)
            and self.policy in (None, *request.policies)
            and (not self.cohorts or request.cohort in self.cohorts)
            and all(map(self._lists, request.derived))
        )

    def _lists(self, column: RequestedColumn) -> bool:
        names = {column_key(it.name) for it in self.derived if it.digest == column.digest}
        if self.cohorts and column.is_tested:  # Under another's name, it would change the cohort.
            return column_key(column.name) in names
        return bool(names)

    def __str__(self) -> str:
        conditions = (
            f"from {', '.join(map(str, self.submitters)) or 'anybody'}",
            f"kinds: {', '.join(self.kinds) or 'all'}",
            f"tables: {', '.join(self.tables) or 'all'}",
            f"columns: {', '.join(self.columns) or 'all'}",
            f"cohorts: {', '.join(f'[{cohort}]' for cohort in self.cohorts) or 'any'}",
            f"derived columns: {', '.join(map(str, self.derived))}" if self.derived else "",
            f"uses: at most {self.uses_max:,}" if self.uses_max else "uses: any number",
            "masked" if self.needs_masks else "also without masks",
            f"ε at most {self.weakest.epsilon / FIXED_ONE:g}" if self.weakest else "also without ε",
            f"accepted by the contract {format_address(self.policy)}" if self.policy else "",
        )
        return "; ".join(filter(None, conditions))


@dataclass(frozen=True, slots=True)
class RuleUse:
    rule: Annotated[str, Size.exactly(8)]
    work: Hash


@dataclass(frozen=True, slots=True)
class StandingRules:
    rules: Annotated[tuple[StandingRule, ...], Size(0, 1024)] = ()
    uses: Annotated[tuple[RuleUse, ...], Size(0, 1024 * USES_MAX), Since(4)] = ()
    """Of the rules that limit them. A task or study counts once, also if its table changes."""

    def count_uses(self, rule: StandingRule) -> int:
        id = rule.id
        return sum(use.rule == id for use in self.uses)

    def find(self, request: SiteRequest) -> StandingRule | None:
        """The first rule that can approve a request."""
        for rule in self.rules:
            if rule.covers(request) and (
                rule.uses_max is None
                or self.count_uses(rule) < rule.uses_max
                or RuleUse(rule.id, request.work) in self.uses
            ):
                return rule
        return None

    def after(self, rule: StandingRule, work: Hash) -> "StandingRules":
        """Once this rule has approved this task or study."""
        if rule.uses_max is None or (use := RuleUse(rule.id, work)) in self.uses:
            return self
        return StandingRules(self.rules, (*self.uses, use))

    def without(self, rule_id: str) -> "StandingRules":
        rules = tuple(rule for rule in self.rules if rule.id != rule_id)
        return StandingRules(rules, tuple(use for use in self.uses if use.rule != rule_id))


def _means(given: RequestParty, proven: RequestParty) -> bool:
    """A node may have given a false address for the name, which can end in a role in brackets."""
    name, own = fold_name(given.name), fold_name(proven.name)
    return given.address == proven.address and (name in ("", own) or name.startswith(f"{own}("))
