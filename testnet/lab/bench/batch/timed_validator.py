"""One validator's mempool, ledger and store, with the processor time that they take.

It leads every block, which is as much work as verifying it. Nothing is sent, and nobody waits.
"""

import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Final, cast

from p2p_aios.crypto.beacon import beacon_chain, beacon_seed
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, invariant
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.chain.local_chain import Chain, open_chain
from p2p_aios.node.genesis import WORKING_BALANCE, make_genesis, make_validator_keys
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.params import MAINNET
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.writer import SerialWriter
from p2p_aios.types.action import Action
from p2p_aios.types.event import Event
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.units import Address, Amount, Hash
from testnet.lab.bench.ledger.execute import build_next, certify

if TYPE_CHECKING:
    from p2p_aios.network.gossip import Gossip

PARAMS: Final = replace(MAINNET, beacon_chain_length=4 * MAINNET.epoch_blocks)
PHASES: Final = ("admit_ms", "execute_ms", "commit_ms")


class TimedValidator:
    """Takes actions, and makes final blocks of them. Each of them must succeed."""

    def __init__(self, chain: Chain, committee: Sequence[KeyPair]) -> None:
        self.chain, self.committee = chain, committee
        self.spent = dict.fromkeys((*PHASES, "transactions", "block_bytes", "trie_bytes"), 0.0)
        """Sums over all blocks."""
        self.waiting: Counter[Address] = Counter()
        """The transactions of each sender that are in no block yet."""
        self._pool = TransactionPool(chain, cast("Gossip", None))  # Only its `run` gossips.
        seed = beacon_seed(committee[0].secret, chain.genesis.network)
        self._beacon = beacon_chain(seed, PARAMS.beacon_chain_length)
        self._nonces: Counter[Address] = Counter()
        self._arriving: list[Submission] = []

    def send(self, key: KeyPair, action: Action, fee: Amount | None = None) -> Hash:
        """Sign an action, which arrives before the next block."""
        nonce, expires = self._nonces[key.address], expiry(PARAMS, self.chain.tip.height)
        signed = sign_action(
            key, self.chain.chain_id, PARAMS, action, nonce=nonce, expires=expires, fee=fee
        )
        self._nonces[key.address] += 1
        self.waiting[key.address] += 1
        self._arriving.append(Submission(signed.raw, None))
        return signed.id

    async def make_block(self) -> list[Event]:
        """Admit what has arrived, and finalize the next block. Returns its events."""
        chain, pool = self.chain, self._pool
        with self._timing("admit_ms"):
            for answer in await pool.submit_all(self._arriving):
                if isinstance(answer, AiosError):
                    raise answer
        self._arriving.clear()
        with self._timing("execute_ms"):
            selected = pool.select(chain.ancestry(chain.tip.hash), PARAMS.block_transactions_max)
            block = await build_next(chain, self.committee[0], self._beacon, selected)
        certificate = certify(chain, self.committee, block)
        with self._timing("commit_ms"):
            pool.forget_finalized(await chain.finalize([block.hash], certificate))
        self._count(block)
        events = list(block.execution.events)
        for receipt in block.execution.receipts:
            invariant(receipt.code == SUCCESS, f"an action has failed with {receipt.code}")
            events += receipt.events
        return events

    def _count(self, block: Candidate) -> None:
        self.waiting.subtract(transaction.sender for transaction in block.transactions)
        self.spent["transactions"] += len(block.transactions)
        self.spent["block_bytes"] += sum(map(len, block.block.transactions))
        self.spent["trie_bytes"] += sum(map(len, block.change.nodes.values()))

    @contextmanager
    def _timing(self, phase: str) -> Iterator[None]:
        begun_s = time.process_time()
        yield
        self.spent[phase] += 1000 * (time.process_time() - begun_s)


@asynccontextmanager
async def open_validator(seats: int, funded: Sequence[KeyPair]) -> AsyncIterator[TimedValidator]:
    """Found a chain with a committee of so many, in a temporary folder."""
    founders = tuple(make_validator_keys() for _ in range(seats))
    balances = {key.address: WORKING_BALANCE for key in funded}
    genesis = make_genesis("bench-scale", PARAMS, founders, balances)
    with (
        TemporaryDirectory(prefix="aios-bench-scale-") as folder,
        ChainStore.open(Path(folder) / "chain", chain_id(genesis)) as store,
    ):
        chain = await open_chain(genesis, store, SerialWriter())
        yield TimedValidator(chain, [keys.validator for keys in founders])
