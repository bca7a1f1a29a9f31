"""What only members may do: take a place that earns rewards, and move the weight of validators.

Everybody can still hold coins, order work, register datasets, and read the chain.
"""

from functools import partial
from typing import Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapter import Guard
from p2p_aios.ledger.learning.records import ROW_OFFERS
from p2p_aios.ledger.membership.records import MEMBERS
from p2p_aios.ledger.state import State
from p2p_aios.types.action import Action
from p2p_aios.types.compute import RegisterWorker
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.registry import BackValidator, RegisterValidator
from p2p_aios.types.rows import OfferRows
from p2p_aios.types.storage import OfferStorage
from p2p_aios.units import Address


def not_admitted(account: Address, wish: str) -> Invalid:
    """The error that tells a stranger what to ask for."""
    return Invalid(
        "not_admitted",
        f"this network is closed: only its members can {wish}. Ask its validators to run "
        f"`aios network admit {format_address(account)} --key NODE/validator.pem`",
    )


def _check_member(wish: str, state: State, sender: Address, _: Action) -> None:
    if not state.require(MEMBERS).has(sender):
        raise not_admitted(sender, wish)


def _check_backer(state: State, sender: Address, action: BackValidator) -> None:
    if action.validator is not None:
        _check_member("back a validator", state, sender, action)


def _check_examiners(state: State, _: Address, task: SubmitTask) -> None:
    """Rules cannot list the offers of an account. So those of a removed one stay, but unusable."""
    for id in task.examiners:
        offer = state.get(ROW_OFFERS, id)
        if offer is not None and not state.require(MEMBERS).has(offer.owner):
            raise Invalid(
                "examiner_not_admitted",
                f"the owner of the offer {id.hex()} is no member of this closed network; name "
                "another examiner",
            )


GUARDS: Final = (
    Guard(RegisterValidator, partial(_check_member, "validate")),
    Guard(RegisterWorker, partial(_check_member, "contribute")),
    Guard(OfferRows, partial(_check_member, "offer test rows")),
    Guard(OfferStorage, partial(_check_member, "offer storage")),
    Guard(BackValidator, _check_backer),
    Guard(SubmitTask, _check_examiners),
)
