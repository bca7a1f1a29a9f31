"""The start values of consensus: the last final block, and the committee of the epoch."""

from p2p_aios.codec import schema
from p2p_aios.consensus.events import Anchor
from p2p_aios.errors import Corrupt
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.types.committee import Committee
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Height


def anchor_of(chain: Chain) -> Anchor:
    """The last final block with its certificate. Raises Corrupt if the certificate is missing."""
    tip = chain.tip
    certificate = None
    if tip.height > 0:
        stored = chain.store.read_certificate(tip.height)
        if stored is None:
            raise Corrupt("store_damaged", f"the tip's certificate {tip.height} is missing")
        certificate = schema.decode(Certificate, stored)
    return Anchor(tip.hash, tip.height, tip.timestamp_ms, certificate)


def committee_after(chain: Chain, height: Height) -> Committee:
    """The committee for the block after `height`. The block at `height` must be final."""
    epoch = epoch_of(height + 1, chain.params)
    with chain.state() as state:
        committee = read_committee(state, epoch)
    if committee is None:
        raise Corrupt("state_missing", f"no committee for epoch {epoch}")
    return committee
