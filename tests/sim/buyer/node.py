"""The buyer's node: its waiting transactions, its blobs, and the ways in which it fails."""

from dataclasses import dataclass

from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.execute import BuiltBlock
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.types.event import Event
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Cid, Hash
from tests.sim.buyer.chain import BUYER, LIFETIME_BLOCKS, PARAMS
from tests.sim.buyer.network import Network

LAG_BLOCKS_MAX = 3


@dataclass
class Waiting:
    transaction: CheckedTransaction
    height: int
    """The first block that can have it."""
    is_elsewhere: bool
    """Whether only another node has it. Ours then gives its nonce away again."""


class Node:
    def __init__(self, network: Network) -> None:
        self.network = network
        self.waiting: list[Waiting] = []
        self.included: dict[Hash, tuple[int, str]] = {}
        """The height and the code of each of the buyer's transactions in a block."""
        self.inputs: set[Cid] = set()
        self.evidence: set[Hash] = set()
        """The jobs whose blobs the buyer has shown for an accusation."""
        self._down_until = 0
        network.waiting = self._list_ready
        network.listeners.append(self._follow)

    @property
    def is_down(self) -> bool:
        return self.network.height < self._down_until and not self.network.is_calm

    def draw_height(self) -> int:
        """Choose the height of an answer."""
        network = self.network
        if network.hinders(network.faults.old_height):
            return max(1, network.height - network.random.randint(1, LAG_BLOCKS_MAX))
        return network.height

    def nonce_at(self, height: int) -> int:
        return account_of(self.network.chain.states[height], BUYER.address).nonce

    def next_nonce(self, height: int) -> int:
        taken = {it.transaction.body.nonce for it in self.waiting if not it.is_elsewhere}
        nonce = self.nonce_at(height)
        while nonce in taken:
            nonce += 1
        return nonce

    def submit(self, transaction: CheckedTransaction) -> None:
        """Take a transaction. Raises as the ledger's admission, and if its nonce is taken."""
        network, random = self.network, self.network.random
        for other in (it.transaction for it in self.waiting if not it.is_elsewhere):
            if other.id == transaction.id:
                return
            if other.body.nonce == transaction.body.nonce:
                raise Invalid("nonce_taken", "another transaction has this nonce", Trait.OUTRUN)
        chain = network.chain
        check_admission(RULEBOOK, chain.stored[-1], PARAMS, chain.height, transaction)
        if network.hinders(network.faults.lost_transaction):
            network.note("fault: the node loses the transaction")
        elif network.hinders(network.faults.late_transaction):
            height = network.height + random.randint(2, LIFETIME_BLOCKS + 1)
            self.waiting.append(Waiting(transaction, height, random.random() < 0.5))
            network.note("fault: the transaction is late, until block", height)
        else:
            self.waiting.append(Waiting(transaction, network.height + 1, False))

    def _list_ready(self) -> list[CheckedTransaction]:
        ready = [it.transaction for it in self.waiting if it.height <= self.network.height + 1]
        return sorted(ready, key=lambda transaction: transaction.body.nonce)

    def _follow(self, block: BuiltBlock, _events: list[Event]) -> None:
        network, height = self.network, self.network.height
        for transaction, receipt in zip(block.transactions, block.execution.receipts, strict=True):
            if transaction.sender == BUYER.address:
                self.included[transaction.id] = height, receipt.code
                network.note("chain:", transaction.id, transaction.body.action, receipt.code)
        if self.waiting:
            nonce = self.nonce_at(height)
            self.waiting = [
                it
                for it in self.waiting
                if it.transaction.body.nonce >= nonce and it.transaction.body.expires > height
            ]
        if network.hinders(network.faults.restart):
            network.note("fault: the node restarts, and loses its transactions and blobs")
            self.waiting = [it for it in self.waiting if it.is_elsewhere]
            self.inputs.clear()
            self.evidence.clear()
        if network.hinders(network.faults.outage):
            self._down_until = height + network.random.randint(1, 8)
            network.note("fault: the node is down until block", self._down_until)
        if self.is_down:
            network.hindered.add(height)
