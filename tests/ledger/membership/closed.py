"""The chapters of a closed network."""

from dataclasses import replace

from p2p_aios.codec import schema
from p2p_aios.ledger.chapters import CLOSED_EDITIONS
from p2p_aios.ledger.membership.chapter import MEMBERSHIP
from p2p_aios.types.activation import Edition
from p2p_aios.types.membership import MembershipParameters


def closed_editions(parameters: MembershipParameters) -> tuple[Edition, ...]:
    """`CLOSED_EDITIONS` with these parameters, as for a private network."""
    encoded = schema.encode(parameters)
    return tuple(
        replace(edition, parameters=encoded) if edition.chapter == MEMBERSHIP.name else edition
        for edition in CLOSED_EDITIONS
    )
