"""The checkpoint of a node: a committee that its operator vouches for (`node.checkpoint`).

Validators of long ago can sign another history at no cost. They cannot go on with it past an epoch
whose committee is known, because they do not have its keys.
"""

import logging
import time

from p2p_aios.errors import Corrupt
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.rpc.chain.handovers import kept_committee
from p2p_aios.sdk.proofs import TRUSTING_MS, Trusted
from p2p_aios.types.vote import Certificate

log = logging.getLogger(__name__)


def follow_checkpoint(chain: Chain, finality: Finality, checkpoint: Trusted | None) -> None:
    """Stop the node if its chain contradicts the checkpoint, now or when it gets to that epoch.

    Raises Corrupt(`checkpoint_contradicted`), and so does `finality` from now on.
    """
    _warn_if_unvouched(chain, checkpoint)
    if checkpoint is None:
        return

    def compare(final: tuple[Candidate, ...], _: Certificate) -> None:
        if final[0].block.header.epoch <= checkpoint.committee.epoch:
            _require_same(chain, checkpoint)

    _require_same(chain, checkpoint)
    finality.listen(compare)


def _require_same(chain: Chain, checkpoint: Trusted) -> None:
    epoch = checkpoint.committee.epoch
    with chain.state() as state:
        own = read_committee(state, epoch)
    if own is None:
        with chain.snapshot() as snapshot:
            own = kept_committee(snapshot, epoch)
    if own is not None and own.members != checkpoint.committee.members:
        raise Corrupt(
            "checkpoint_contradicted",
            f"the chain of this node has another committee in epoch {epoch} than node.checkpoint; "
            "if the checkpoint is right, `aios node snapshot` fetches its chain",
        )


def _warn_if_unvouched(chain: Chain, checkpoint: Trusted | None) -> None:
    """Tell the operator if only committees of long ago say which chain this node follows."""
    known_ms = max(chain.tip.timestamp_ms, 0 if checkpoint is None else checkpoint.timestamp_ms)
    age_ms = time.time_ns() // 10**6 - known_ms
    if age_ms > TRUSTING_MS:
        log.warning(
            "the last block of this node is %d days old, so former validators could show it a false"
            " history; give it a new node.checkpoint, or run `aios node snapshot`",
            age_ms // 86_400_000,
        )
