"""Gives a node that began with a snapshot the earlier transactions that outlive their blocks."""

from contextlib import closing

from p2p_aios.errors import require
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.node.chain.keeping import kept_history
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.identity import load_genesis
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.dropping import collect_lasting
from p2p_aios.store.reading import open_reading
from p2p_aios.types.genesis import chain_id


def copy_lasting(source: NodeConfig, target: NodeConfig) -> None:
    """Copy them without proofs, so both nodes must have one owner. The target must be stopped.

    Raises as `ChainStore.open` and `open_reading`.
    """
    genesis = load_genesis(target.node.genesis)
    kept = require(kept_history(0, genesis.params, RULEBOOK), "no days are not for ever")
    with (
        ChainStore.open(target.node.data / "chain", chain_id(genesis)) as store,
        closing(open_reading(source.node.data / "chain")) as reading,
        reading.snapshot() as snapshot,
    ):
        tip = require(store.tip(), "the snapshot is complete")
        store.add_lasting(collect_lasting(snapshot, kept, tip.height))
