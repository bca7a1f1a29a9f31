"""Standing rules, which approve the usual requests in the owner's place."""

from dataclasses import dataclass
from typing import Annotated

from compute.contributor.approval.parties import Parties
from compute.contributor.approval.request import RequestParty, SiteRequest
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.membership.naming import fold_name
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.tables.names import column_key
from p2p_aios.types.privacy import Guarantee
from p2p_aios.units import FIXED_ONE, Address


@dataclass(frozen=True, slots=True)
class StandingRule:
    """A request must meet all of its conditions. An empty one allows everything."""

    submitters: Parties = ()
    kinds: DataTexts = ()
    tables: DataTexts = ()
    columns: DataTexts = ()
    needs_masks: bool = False
    weakest: Guarantee | None = None
    policy: Address | None = None

    @property
    def id(self) -> str:
        return sha256(schema.encode(self)).hex()[:8]

    def covers(self, request: SiteRequest) -> bool:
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
        )

    def __str__(self) -> str:
        conditions = (
            f"from {', '.join(map(str, self.submitters)) or 'anybody'}",
            f"kinds: {', '.join(self.kinds) or 'all'}",
            f"tables: {', '.join(self.tables) or 'all'}",
            f"columns: {', '.join(self.columns) or 'all'}",
            "masked" if self.needs_masks else "also without masks",
            f"ε at most {self.weakest.epsilon / FIXED_ONE:g}" if self.weakest else "also without ε",
            f"accepted by the contract {format_address(self.policy)}" if self.policy else "",
        )
        return "; ".join(filter(None, conditions))


@dataclass(frozen=True, slots=True)
class StandingRules:
    rules: Annotated[tuple[StandingRule, ...], Size(0, 1024)] = ()


def _means(given: RequestParty, proven: RequestParty) -> bool:
    """A node may have given a false address for the name, which can end in a role in brackets."""
    name, own = fold_name(given.name), fold_name(proven.name)
    return given.address == proven.address and (name in ("", own) or name.startswith(f"{own}("))
