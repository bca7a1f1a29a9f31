"""The duty of a validator whose node was off: to say that it runs again. So it gets seats again."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from p2p_aios.ledger.registry.committees import registered_validators
from p2p_aios.ledger.registry.records import VALIDATORS, Validator
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools
from p2p_aios.types.registry import ReturnValidator
from p2p_aios.units import Amount, Hash


@dataclass(frozen=True, slots=True)
class ReturnDuty:
    worker: ClassVar[None] = None


def _find(seen: Seen[Validator]) -> list[ReturnDuty]:
    validator = seen.record
    is_due = validator.is_away and validator.is_active and validator.address == seen.validator
    return [ReturnDuty()] if is_due else []


async def _return(tools: Tools, _: ReturnDuty) -> Hash:
    return await tools.transactions.submit_own(tools.key, ReturnValidator(), Amount(0))


def _list_validators(reader: StateReader) -> Iterator[tuple[bytes, Validator]]:
    for validator in registered_validators(State(reader)):
        yield validator.address, validator


LISTED_VALIDATORS: Final = Source(VALIDATORS, _list_validators, is_own_only=True)
RETURN: Final = DutyKind(
    ReturnDuty, "return", LISTED_VALIDATORS, _find, _return, needs_gateway=False
)
