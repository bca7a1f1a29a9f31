"""Version 2 of `membership`: names, roles, invitations, and networks that only members read."""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.activation.records import read_parameters
from p2p_aios.ledger.chapter import keep_state
from p2p_aios.ledger.membership import records
from p2p_aios.ledger.membership.chapter import MEMBERSHIP
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.types.membership import MembershipParameters


def _follow_privacy(state: State) -> None:
    wanted = read_parameters(state, records.NAME, MembershipParameters).is_private
    if wanted and not records.is_private(state):
        state.put(records.PRIVATE, b"", records.PrivateSince(state.require(CHAIN).height))


def _first_records(state: State) -> None:
    MEMBERSHIP.first_records(state)
    _follow_privacy(state)


MEMBERSHIP_2: Final = replace(
    MEMBERSHIP,
    version=2,
    schema=3,
    tables=(
        *MEMBERSHIP.tables,
        records.MEMBER_RECORDS,
        records.MEMBER_NODES,
        records.INVITATIONS,
        records.PRIVATE,
    ),
    parameters=MembershipParameters,
    has_defaults=True,
    first_records=_first_records,
    begin_block=lambda env: _follow_privacy(env.state),
    upgrade=keep_state,
)
