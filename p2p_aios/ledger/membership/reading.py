"""Who may read a network. Both ports of a node ask `may_read`, and nothing else decides."""

from dataclasses import replace

from p2p_aios.crypto.keys import is_signed
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.environment import Environment, epoch_of
from p2p_aios.ledger.membership import records
from p2p_aios.ledger.membership.records import MEMBER_NODES, MEMBERS, is_private, member_record
from p2p_aios.ledger.registry.records import CHAIN, COMMITTEES, PEER_CLAIMS, epoch_key
from p2p_aios.ledger.registry.registration import key_of_peer
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.committee import PeerIdBytes, is_quorum
from p2p_aios.types.membership import ClaimNode
from p2p_aios.types.registry import peer_claim
from p2p_aios.units import Address, Hash


@dataclass(frozen=True, slots=True)
class ReaderIdentity:
    """What somebody has proven: by signing in, or in the handshake of libp2p."""

    account: Address | None = None
    peer: PeerIdBytes | None = None


def may_read(
    state: State,
    params: Params,
    reader: ReaderIdentity,
    *,
    is_closed: bool = False,
    is_stalled: bool = False,
) -> bool:
    """A private network is read by its members, their nodes, and the owners of its validators.

    is_closed: the node knows that the network is private, though this state is from before.
    is_stalled: blocks have stopped, so they may need the seat of a removed validator.
    """
    if not (is_closed or is_private(state)):
        return True
    if (members := state.get(MEMBERS)) is None:
        return False
    if reader.account is not None:
        return members.has(reader.account) or records.is_owner(state, reader.account)
    if (peer := reader.peer) is None:
        return False
    claim, registered = state.get(MEMBER_NODES, peer), state.get(PEER_CLAIMS, peer)
    if claim and members.has(claim.account) and peer in member_record(state, claim.account).nodes:
        return True
    return registered is not None and (
        members.has(registered.validator) or _must_vote(state, params, peer, is_stalled)
    )


def check_claim(_: State, chain_id: Hash, sender: Address, claim: ClaimNode) -> None:
    """Raises Invalid: `validator_peer_malformed`, `peer_proof_wrong`."""
    if not is_signed(key_of_peer(claim.peer_id), peer_claim(chain_id, sender), claim.peer_proof):
        raise Invalid("peer_proof_wrong", "the key of this peer id has not signed for the sender")


def claim_node(env: Environment, sender: Address, claim: ClaimNode) -> None:
    state, record = env.state, member_record(env.state, sender)
    check_claim(state, env.context.chain_id, sender, claim)
    nodes = (*(peer for peer in record.nodes if peer != claim.peer_id), claim.peer_id)
    state.put(records.MEMBER_RECORDS, sender, replace(record, nodes=nodes[-records.NODES_MAX :]))
    state.put(MEMBER_NODES, claim.peer_id, records.MemberLink(sender))


def _must_vote(state: State, params: Params, peer: PeerIdBytes, is_stalled: bool) -> bool:
    """A removed validator is cut off at once, unless the chain would stop without its seat."""
    members, epoch = state.require(MEMBERS), epoch_of(state.require(CHAIN).height + 1, params)
    for number in (epoch, epoch + 1):
        seats = state.require(COMMITTEES, epoch_key(number)).members
        left = [seat for seat in seats if members.has(seat.address)]
        suffices = is_quorum(sum(seat.weight for seat in left), sum(seat.weight for seat in seats))
        if (is_stalled or not suffices) and any(seat.peer_id == peer for seat in seats):
            return True
    return False
