"""The pretrained models that validators accept. So a submitter knows them before it pays.

A statement binds nobody, and no rule depends on it.
"""

from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid, Trait
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.compute.engines import listing_of
from p2p_aios.ledger.environment import Environment, epoch_of
from p2p_aios.ledger.query import NoParameters, query
from p2p_aios.ledger.registry.records import (
    CHAIN,
    COMMITTEES,
    VALIDATORS,
    VALIDATORS_MAX,
    epoch_key,
)
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.params import Params
from p2p_aios.types.brought import BroughtMib
from p2p_aios.types.engines import ListedEngines
from p2p_aios.types.pretrained import NO_BASES, AcceptBases, AcceptedBases
from p2p_aios.types.views import Natural
from p2p_aios.units import Address, Height

PAUSE_BLOCKS: Final = 240
"""Between two statements of a validator. They need no fee."""


@dataclass(frozen=True, slots=True)
class BasesStatement:
    bases: AcceptedBases
    height: Height


@dataclass(frozen=True, slots=True)
class ValidatorBases:
    validator: Address
    weight: Natural
    bases: AcceptedBases
    engines: Annotated[ListedEngines, Since(5)] = ()
    """Those with which it audits parts of batches."""
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """The largest brought model that it audits. 0: none."""


STATEMENTS: Final = table(b"\x37", BasesStatement)
"""By address of the validator key."""
CommitteeBases = Annotated[tuple[ValidatorBases, ...], Size(0, VALIDATORS_MAX)]


def bases_of(state: State, validator: Address) -> AcceptedBases:
    statement = state.get(STATEMENTS, validator)
    return NO_BASES if statement is None else statement.bases


def check_acceptance(state: State, sender: Address, action: AcceptBases) -> None:
    """Raises Invalid: `unknown_validator`, `bases_unchanged`, `bases_too_soon`."""
    validator = state.get(VALIDATORS, sender)
    if validator is None or not validator.is_active:
        raise Invalid("unknown_validator", "only an active validator can say this")
    if bases_of(state, sender) == action.bases:
        raise Invalid("bases_unchanged", "the validator accepts just these bases already")
    last = state.get(STATEMENTS, sender)
    if last is not None and state.require(CHAIN).height < last.height + PAUSE_BLOCKS:
        raise Invalid(
            "bases_too_soon",
            f"a validator can change its bases once in {PAUSE_BLOCKS} blocks",
            Trait.LATER,
        )


def accept_bases(env: Environment, sender: Address, action: AcceptBases) -> None:
    """Raises as `check_acceptance`."""
    check_acceptance(env.state, sender, action)
    env.state.put(STATEMENTS, sender, BasesStatement(action.bases, env.context.height))


@query("model.bases", NoParameters, CommitteeBases)
def list_bases(state: State, params: Params, _: NoParameters) -> tuple[ValidatorBases, ...]:
    """The pretrained models that each member of the committee accepts."""
    epoch = epoch_of(state.require(CHAIN).height, params)
    members = state.require(COMMITTEES, epoch_key(epoch)).members
    listings = [listing_of(state, member.address) for member in members]
    return tuple(
        ValidatorBases(
            member.address,
            member.weight,
            bases_of(state, member.address),
            listing.engines,
            listing.brought_mib,
        )
        for member, listing in zip(members, listings, strict=True)
    )
