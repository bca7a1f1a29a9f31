"""The part of the story in which a closed network gets names and invitations.

It does not become private, so that tests can read its node. `studied` has a private one.
"""

from p2p_aios.network.identity import peer_id_of
from p2p_aios.types.activation import Edition
from p2p_aios.types.membership import (
    AcceptInvitation,
    ClaimNode,
    InvitationEnded,
    InviteMember,
    MemberRole,
    NameMember,
    RevokeInvitation,
    acceptance_digest,
)
from p2p_aios.types.registry import peer_claim
from tests.releases.freezing.stage import KEYS, Stage, key
from tests.releases.freezing.validators import KEEPER, adopt

INVITATION_BLOCKS = 12


async def invite_guests(stage: Stage) -> None:
    """One invitation is used, one is revoked, and one expires."""
    await adopt(stage, Edition("membership", 2))
    chain, member, guest, peer = stage.chain.chain_id, KEYS["member 0"], key("guest"), key("peer")
    claim = ClaimNode(peer_id_of(peer.secret), peer.sign_digest(peer_claim(chain, member.address)))
    await stage.do((member, NameMember("North Clinic")), (member, claim))
    ticket = await _invite(stage, "East Clinic", MemberRole.SITE, MemberRole.RESEARCHER)
    proof = ticket.sign_digest(acceptance_digest(chain, guest.address))
    await stage.do((guest, AcceptInvitation(ticket.public_key, proof)), fee=0)
    ticket = await _invite(stage, "West Clinic", MemberRole.VALIDATOR)
    await stage.do((KEEPER, RevokeInvitation(ticket.public_key)))
    await _invite(stage, "Ministry", MemberRole.AUDITOR)
    await stage.until(lambda: len(stage.seen(InvitationEnded)) == 3)


async def _invite(stage: Stage, name: str, *roles: MemberRole):
    ticket, chain = key(f"ticket of {name}"), stage.chain
    expires_ms = chain.tip.timestamp_ms + INVITATION_BLOCKS * chain.params.block_interval_ms
    terms = InviteMember(ticket.public_key, name, roles, expires_ms)
    await stage.do(*((member, terms) for member in stage.committee()))
    return ticket
