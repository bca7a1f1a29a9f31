"""The real ledger over a dictionary, with long blocks and short stages, so that a job needs few.

One validator makes all blocks, and only the chapters that a job touches are active.
"""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache

import pytest

from p2p_aios.crypto.beacon import beacon_chain
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.chapters import FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.environment import BlockContext, epoch_of
from p2p_aios.ledger.execute import BuiltBlock, build_block
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.ledger.lookup import read_account
from p2p_aios.ledger.state import State
from p2p_aios.params import MAINNET
from p2p_aios.types.action import Action
from p2p_aios.types.genesis import Genesis, GenesisAccount, GenesisValidator, chain_id
from p2p_aios.types.transaction import CheckedTransaction, TransactionBody
from p2p_aios.units import AIOS, Amount, Height, Millis

BLOCK_S = 15
BLOCKS_MAX = 4000
CHECK_BLOCKS = 40
LIFETIME_BLOCKS = 6
SHORT_STAGES = {
    "CHECK_BLOCKS": CHECK_BLOCKS,
    "HURRY_BLOCKS": CHECK_BLOCKS // 2,
    "DEMAND_BLOCKS": 12,
    "LOADING_BLOCKS": 12,
    "WAIT_BLOCKS_MAX": 6,
    "MISS_AVOIDED_BLOCKS": 8,
    "OFF_BLOCKS_MAX": 4,
    "ROOM_BLOCKS_MAX": 20,
    "REPORTING_BLOCKS": 2,
    "RESENDING_BLOCKS": 2,
    "GATHERING_BLOCKS": 2,
    "SHOWING_BLOCKS": 2,
    "PAUSE_BLOCKS_MAX": 4,
}
"""Of the ledger and of the buyer. Times in seconds stay as they are."""
OUTPUT_BYTES_MAX = 256
PARAMS = replace(
    MAINNET,
    block_interval_ms=Millis(1000 * BLOCK_S),
    epoch_blocks=2 * BLOCKS_MAX,
    beacon_chain_length=BLOCKS_MAX + 1,
    transaction_lifetime_blocks=LIFETIME_BLOCKS,
    reveal_blocks_min=2,
    window_blocks_max=8,
)
EDITIONS = tuple(it for it in FIRST_EDITIONS if it.chapter in ("compute", "money", "registry"))
FUNDS = Amount(1000 * AIOS)
AMPLE_FEE = Amount(AIOS // 10)


def make_key(name: str) -> KeyPair:
    return KeyPair.from_secret(sha256(name.encode()))


BUYER, STRANGER, VALIDATOR = make_key("buyer"), make_key("stranger"), make_key("validator")
WORKER_KEYS = [make_key(f"worker {number}") for number in range(6)]
_BEACON = beacon_chain(VALIDATOR.secret, PARAMS.beacon_chain_length)
_GENESIS = Genesis(
    "buyer-worlds",
    Millis(0),
    PARAMS,
    10**9,
    (GenesisValidator(VALIDATOR.address, *[VALIDATOR.public_key] * 2, _BEACON.anchor),),
    tuple(GenesisAccount(key.address, FUNDS) for key in (BUYER, STRANGER, VALIDATOR, *WORKER_KEYS)),
    chapters=EDITIONS,
)
CHAIN_ID = chain_id(_GENESIS)
_FIRST_STATE = genesis_state(_GENESIS, RULEBOOK)
_reveal = cache(_BEACON.reveal)


@contextmanager
def small_limits() -> Iterator[None]:
    """Shorten the stages in each module of ledger and buyer that has them, and bound outputs."""
    packages = ("p2p_aios.ledger.compute", "compute.sdk.buying")
    modules = [module for name, module in sys.modules.items() if name.startswith(packages)]
    with pytest.MonkeyPatch.context() as patch:
        for name, blocks in SHORT_STAGES.items():
            for module in modules:
                if name in vars(module):
                    patch.setattr(module, name, blocks)
        for name in ("PART_BYTES_MAX", "BLOB_BYTES_MAX"):
            patch.setattr(f"p2p_aios.types.transit.{name}", OUTPUT_BYTES_MAX)
        yield


class Chain:
    """All states since the genesis, so that a node can answer from an older one."""

    def __init__(self) -> None:
        self.stored = [_FIRST_STATE]
        self.states = [State(_FIRST_STATE)]
        """For reading. Each decodes a record only once."""

    @property
    def height(self) -> Height:
        return Height(len(self.states) - 1)

    @property
    def state(self) -> State:
        return self.states[-1]

    def add_block(
        self, signed: Sequence[CheckedTransaction], actions: Sequence[tuple[KeyPair, Action]]
    ) -> BuiltBlock:
        """Make the next block from the buyer's transactions and the actions of all others."""
        height = Height(self.height + 1)
        context = BlockContext(
            CHAIN_ID,
            PARAMS,
            height,
            epoch_of(height, PARAMS),
            Millis(1000 * BLOCK_S * height),
            VALIDATOR.address,
            _reveal(height - 1),
        )
        block = build_block(RULEBOOK, self.stored[-1], context, [*signed, *self._wrap(actions)])
        stored = dict(self.stored[-1])
        for key, value in block.execution.writes.items():
            if value is None:
                del stored[key]
            else:
                stored[key] = value
        self.stored.append(stored)
        self.states.append(State(stored))
        return block

    def _wrap(self, actions: Sequence[tuple[KeyPair, Action]]) -> Iterator[CheckedTransaction]:
        """The ledger does not look at signatures, so these transactions have none."""
        nonces: dict[bytes, int] = {}
        for key, action in actions:
            if key.address not in nonces:
                nonces[key.address] = read_account(self.stored[-1], key.address).nonce
            nonce = nonces[key.address]
            nonces[key.address] += 1
            expires = Height(self.height + 1)
            body = TransactionBody(CHAIN_ID, key.public_key, nonce, AMPLE_FEE, expires, action)
            id = sha256(key.address + nonce.to_bytes(8))
            yield CheckedTransaction(b"", id, key.address, body)
