"""Checks and compacts the chain of a stopped node. It loads neither ledger nor network."""

from p2p_aios.node.config import NodeConfig
from p2p_aios.node.identity import load_genesis
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.check import CheckProgress, CheckReport, check_chain
from p2p_aios.store.compact import Compaction, compact_chain, require_chain
from p2p_aios.types.genesis import chain_id


def check_node(config: NodeConfig, progress: CheckProgress) -> CheckReport:
    """Look for damage, and change nothing. Raises as `require_chain` and `ChainStore.open`."""
    require_chain(folder := config.node.data / "chain")
    chain = chain_id(load_genesis(config.node.genesis))
    with ChainStore.open(folder, chain, may_upgrade=False) as store:
        return check_chain(store, progress)


def compact_node(config: NodeConfig) -> Compaction:
    """Free the space that its chain no longer uses. Raises as `compact_chain`."""
    return compact_chain(config.node.data / "chain")
