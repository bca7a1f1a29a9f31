"""Who may read a network. Both ports of a node ask `may_read`, and nothing else decides."""

from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.membership.records import MEMBER_NODES, MEMBERS, is_private
from p2p_aios.ledger.registry.committees import registered_validators
from p2p_aios.ledger.registry.records import CHAIN, COMMITTEES, epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.committee import PeerIdBytes, is_quorum
from p2p_aios.units import Address


@dataclass(frozen=True, slots=True)
class ReaderIdentity:
    """What somebody has proven: by signing in, or in the handshake of libp2p."""

    account: Address | None = None
    peer: PeerIdBytes | None = None


def may_read(state: State, params: Params, reader: ReaderIdentity) -> bool:
    """A private network is read by its members, their nodes, and the owners of its validators."""
    if not is_private(state):
        return True
    members = state.require(MEMBERS)
    if reader.account is not None:
        return members.has(reader.account) or any(
            each.owner == reader.account for each in registered_validators(state)
        )
    if reader.peer is not None:
        claim = state.get(MEMBER_NODES, reader.peer)
        return (
            (claim is not None and members.has(claim.account))
            or _must_vote(state, params, reader.peer)
            or any(each.peer_id == reader.peer for each in registered_validators(state))
        )
    return False


def _must_vote(state: State, params: Params, peer: PeerIdBytes) -> bool:
    """A removed validator is cut off at once, unless the chain would stop without its seat."""
    members, epoch = state.require(MEMBERS), epoch_of(state.require(CHAIN).height + 1, params)
    for number in (epoch, epoch + 1):
        seats = state.require(COMMITTEES, epoch_key(number)).members
        left = [seat for seat in seats if members.has(seat.address)]
        suffices = is_quorum(sum(seat.weight for seat in left), sum(seat.weight for seat in seats))
        if any(seat.peer_id == peer for seat in (left if suffices else seats)):
            return True
    return False
