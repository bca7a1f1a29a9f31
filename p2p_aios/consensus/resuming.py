"""The way out for a chain that cannot go on without validators that have no memory.

Listening needs a new certificate, and the others cannot make one if they are no quorum. Then the
operator states at which height the chain stands (`Resumed`). The validator waits until exactly this
is its last final block, and members with a quorum of the weight, itself included, are in its view.
It votes to nullify this view, and signs as usual in the later ones.

**Which forgotten votes could this contradict?** A nullify vote contradicts only a finalize vote of
the same view, and for that vote, as for all votes in later views, the validator needed a
certificate of this view. It sends a certificate before the votes that follow from it. So an honest
member that has such a vote has left this view, and brings us along if it is connected.

Two risks remain, and that is why the operator must ask for it. If no honest member with a memory
has got that certificate, whoever has kept the vote has evidence. And if a later block was final
somewhere, the chain forks.

A key that has never signed runs neither risk, so it goes this way at any height (`memory.UNUSED`).
"""

from p2p_aios.consensus.events import Now
from p2p_aios.consensus.instance import Instance
from p2p_aios.consensus.listening import is_quorum_here, regain
from p2p_aios.consensus.voting import cast_vote
from p2p_aios.types.vote import VoteKind
from p2p_aios.units import ZERO_HASH, View


def resume_if_due(x: Instance, now: Now) -> None:
    """Sign again if the chain stands where the journal's `Resumed` says."""
    resumed, tip = x.memory.resumed, x.candidates.tip
    if resumed is None or x.seat is None or x.is_closed:
        return
    if resumed.lowest <= tip.height <= resumed.highest and _is_at_tip(x) and is_quorum_here(x):
        # Both records are written in one step, so the view never gets another vote of ours first.
        regain(x, (x.epoch, View(x.view - 1)))
        cast_vote(x, VoteKind.NULLIFY, x.view, ZERO_HASH, now)


def _is_at_tip(x: Instance) -> bool:
    """Whether no certificate points to a later final block, or to blocks that we lack.

    A finalization may come late. Then only the second shows that the chain has gone on.
    """
    if x.finalization is not None and x.finalization.ballot.block != x.candidates.tip.block:
        return False
    _, missing = x.candidates.branch(x.newest_certified())
    return missing is None
