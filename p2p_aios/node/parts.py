"""The parts of a running node, for functions that need several of them."""

from dataclasses import dataclass, field

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.network.node import Network
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.diagnosis.problems import Problems
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.node.peers.catchup import SyncDriver
from p2p_aios.node.peers.introductions import Introductions
from p2p_aios.node.peers.ipfs import Announcements
from p2p_aios.node.peers.rounds import RoundPeers
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.transit.service import TransitService
from p2p_aios.node.voting.beacon import Beacon
from p2p_aios.node.voting.committee_map import CommitteeMap
from p2p_aios.node.voting.driver import Voting
from p2p_aios.node.work.bases import BasesWork
from p2p_aios.node.work.calculator import Calculator
from p2p_aios.node.work.columns import StorageWork
from p2p_aios.node.work.dispatcher import Dispatcher
from p2p_aios.node.work.gateway import Gateway
from p2p_aios.node.work.revealed import WaitingReveals


@dataclass(frozen=True, slots=True)
class Parts:
    """`assembly` opens them, and `run` runs them."""

    chain: Chain
    network: Network
    transactions: TransactionPool
    committee: CommitteeMap
    catchup: SyncDriver
    finality: Finality
    blobs: BlobService
    transit: TransitService
    rounds: RoundPeers
    key: KeyPair | None
    """Key of the validator. None for an observer."""
    beacon: Beacon | None
    """None for an observer, as `voting`."""
    voting: Voting | None
    gateway: Gateway | None
    """None without Ray."""
    work: Dispatcher | None
    """None for an observer."""
    reveals: WaitingReveals | None = None
    """None for an observer."""
    bases: BasesWork | None = None
    """None for an observer."""
    calculator: Calculator | None = None
    """None for an observer."""
    storage: StorageWork | None = None
    """None for an observer."""
    introductions: Introductions | None = None
    announcements: Announcements | None = None
    problems: Problems = field(default_factory=Problems)
