"""A chain in a dictionary, with the rules of the ledger and nothing else.

Each block is made by `execute.build_block`, with all chapters, draws, fees and audits of a real
chain. There are no signatures, no network and no disk, because they do not change what anybody
earns. So thousands of participants can live through many epochs in a minute. `p2p_aios.solo` is a
whole node, and takes much longer for each transaction.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import cache
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import address_of
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.environment import BlockContext, epoch_of
from p2p_aios.ledger.execute import build_block
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.ledger.registry.beacon import beacon_position
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.ledger.shares.view import Shares
from p2p_aios.ledger.state import State
from p2p_aios.params import MAINNET
from p2p_aios.trie.bulk import update_records
from p2p_aios.trie.codec import PASH_CODEC
from p2p_aios.trie.roots import is_weighed
from p2p_aios.types.action import Action
from p2p_aios.types.event import Event
from p2p_aios.types.genesis import Genesis, GenesisAccount, GenesisValidator, chain_id
from p2p_aios.types.transaction import CheckedTransaction, Transaction, TransactionBody
from p2p_aios.units import Address, Amount, Hash, Height, Millis, PublicKey, Signature

EPOCH_BLOCKS: Final = 10
"""Blocks in an epoch. There are 1,200 on the main network. An epoch pays as much as there."""
PARAMS: Final = replace(MAINNET, epoch_blocks=EPOCH_BLOCKS, beacon_chain_length=1 << 15)
_ROOMY: Final = replace(
    PARAMS, block_bytes_max=MAINNET.block_bytes_max * MAINNET.epoch_blocks // EPOCH_BLOCKS
)
"""The few blocks of an epoch may weigh as much as all of them there. No genesis allows this."""
DORMANT_SAT: Final = 15 * 10**13
"""1.5 million bitcoin. The supply follows from them."""
VALIDATORS_COUNT: Final = 4
_FEE_MAX: Final = Amount(2**32 - 1)
"""Larger than any fee here. So an encoded transaction has its final length."""


class Market:
    """A chain with four honest validators. Each call of `block` makes the next block."""

    def __init__(self, balances: Mapping[Address, Amount]) -> None:
        founders = [name_key(f"validator {number}") for number in range(VALIDATORS_COUNT)]
        self.validators = tuple(address_of(founder) for founder in founders)
        genesis = Genesis(
            "economy",
            Millis(0),
            PARAMS,
            DORMANT_SAT,
            tuple(
                GenesisValidator(address, founder, founder, _secrets(address)[0])
                for address, founder in zip(self.validators, founders, strict=True)
            ),
            tuple(GenesisAccount(*entry) for entry in balances.items()),
        )
        self.chain_id = chain_id(genesis)
        self.height = Height(0)
        self.records = genesis_state(genesis, RULEBOOK)
        self._root: bytes | None = None
        self._nodes: dict[bytes, bytes] = {}
        self._next_id = 1
        self._follow(self.records)

    @property
    def state(self) -> State:
        """The state after the last block."""
        return State(self.records)

    def block(self, actions: Iterable[tuple[Address, Action]]) -> tuple[Event, ...]:
        """Make a block with the actions, and return all its events.

        Actions that may not be in the block are left out, for example if the sender has no coins.
        """
        signed = self._transactions(actions)
        shares = Shares(self._root, self._nodes.get)
        built = build_block(RULEBOOK, self.records, self._next_context(), signed, shares)
        writes = built.execution.writes
        self.records |= {key: value for key, value in writes.items() if value is not None}
        for key in [key for key, value in writes.items() if value is None]:
            del self.records[key]
        self._follow(writes)
        self.height = Height(self.height + 1)
        acted = (event for receipt in built.execution.receipts for event in receipt.events)
        return (*built.execution.events, *acted)

    def wealth_of(self, address: Address) -> int:
        """Balance and bond of an account."""
        state = self.state
        worker = state.get(WORKERS, address)
        return account_of(state, address).balance + (worker.bond if worker else 0)

    def _next_context(self) -> BlockContext:
        height = Height(self.height + 1)
        proposer = self.validators[height % VALIDATORS_COUNT]
        epoch = epoch_of(height, PARAMS)
        position = beacon_position(self.state.require(VALIDATORS, proposer), epoch)
        reveal = _secrets(proposer)[position.reveals + 1]
        now = Millis(height * PARAMS.block_interval_ms)
        return BlockContext(self.chain_id, _ROOMY, height, epoch, now, proposer, reveal)

    def _transactions(self, actions: Iterable[tuple[Address, Action]]) -> list[CheckedTransaction]:
        state, sent = self.state, Counter[Address]()
        found = []
        for sender, action in actions:
            nonce = account_of(state, sender).nonce + sent[sender]
            sent[sender] += 1
            expires = Height(self.height + 1)
            key = PublicKey(sender + bytes(13))
            body = TransactionBody(self.chain_id, key, nonce, _FEE_MAX, expires, action)
            raw = schema.encode(Transaction(body, Signature(bytes(64))))
            is_free = sender in self.validators
            fee = Amount(0 if is_free else RULEBOOK.fee_min(PARAMS, len(raw), action))
            found.append(CheckedTransaction(raw, sha256(raw), sender, replace(body, fee=fee)))
        return found

    def _follow(self, writes: Mapping[bytes, bytes | None]) -> None:
        """Write the contribution trie."""
        mine = {key: value for key, value in writes.items() if is_weighed(key)}
        change = update_records(PASH_CODEC, self._nodes.get, self._root, mine, self._next_id)
        self._root, self._next_id = change.root, change.next_id
        self._nodes |= change.nodes
        for stale in change.stale:
            del self._nodes[stale]


@cache
def _secrets(validator: Address) -> tuple[Hash, ...]:
    """The anchor of its beacon, and then what it reveals. All are kept, so that blocks are fast."""
    found = [sha256(validator)]
    for _ in range(PARAMS.beacon_chain_length):
        found.append(sha256(found[-1]))
    return tuple(reversed(found))


def name_key(name: str) -> PublicKey:
    """A public key that follows from a name. Nobody has its secret."""
    return PublicKey(b"\x02" + sha256(name.encode()))


def name_address(name: str) -> Address:
    return address_of(name_key(name))
