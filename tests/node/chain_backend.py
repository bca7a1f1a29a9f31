"""The real backend on a chain without a network: what it reads is real, what it sends waits."""

from types import SimpleNamespace
from typing import Any

from p2p_aios.mempool.mempool import Mempool
from p2p_aios.mempool.outcomes import Outcomes
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.serving.running import LocalNode
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.stored import StoredBackend


class ChainBackend(StoredBackend):
    """Its node has a chain and a mempool, and nothing else."""

    def __init__(self, chain: Chain) -> None:
        parts: Any = SimpleNamespace(
            chain=chain,
            transactions=SimpleNamespace(mempool=Mempool(), outcomes=Outcomes()),
            key=None,
            rounds=None,
            work=None,
            voting=None,
            gateway=None,
            problems=SimpleNamespace(current=tuple),
            catchup=SimpleNamespace(is_behind=False),
            network=SimpleNamespace(peers=SimpleNamespace(connected=tuple)),
        )
        metrics: Any = None
        super().__init__(chain.snapshot, LocalNode(parts, metrics))
        self._chain = chain
        self.feed = Feed()
