"""The beacon chains of a validator: finds the current one, and registers the next one in time.

A beacon chain is a hash chain of secrets. It is calculated from the validator's key, the name of
the network and a generation number. The chain in the genesis has the first number. So the node
needs only the key to find its chain again: it tries generations until the anchor matches the state.
After `aios db migrate`, the anchor is the last secret that the validator revealed on the old chain.
Then only the rest of this generation is used.

The state contains the current anchor and the next one. A new anchor becomes active two epochs after
its registration (`ledger.registry.beacon`). Until then, the node keeps both chains.
"""

import logging
from dataclasses import replace
from typing import Final

import trio

from p2p_aios.crypto.beacon import STRIDE, BeaconChain, beacon_chain, beacon_seed
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.lookup import read_beacon_position, read_validator
from p2p_aios.ledger.registry.beacon import ANCHOR_DELAY_EPOCHS, BeaconPosition, is_anchor_pending
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.types.registry import SetBeaconAnchor
from p2p_aios.units import Amount, Hash, Height

LOW_DIVISOR: Final = 20
"""The next chain is registered when at most 1/20 of the current one is left, or earlier because of
`MARGIN_EPOCHS`."""
MARGIN_EPOCHS: Final = ANCHOR_DELAY_EPOCHS + 2
"""The rest of the current chain must last for this number of epochs: until the next one is active,
and two epochs more."""
GENERATIONS_MAX: Final = 256
"""Largest number of generations on a new chain, which ends the search for a foreign anchor. To make
one of the longest beacon chains takes half a second."""

RETRY_BLOCKS: Final = 4
"""Number of blocks before a refused or lost registration is tried again."""

log = logging.getLogger(__name__)


class Beacon:
    """The beacon chains of a validator key."""

    def __init__(self, chain: Chain, transactions: TransactionPool, key: KeyPair) -> None:
        self._chain = chain
        self._transactions = transactions
        self._key = key
        self._length = chain.params.beacon_chain_length
        self._anchors: list[Hash] = []
        """Anchors of the generations that were calculated so far."""
        self._held: dict[Hash, BeaconChain] = {}
        self._generations: dict[Hash, int] = {}
        """Of the anchors that were found."""
        self._foreign: Hash | None = None
        """An anchor in the state that does not belong to this key."""
        self._registering: Hash | None = None
        """Id of the last transaction that registers a chain."""
        self._retry_at = Height(0)
        """Height from which the registration may be tried again."""
        self._moved = trio.Event()

    def reveal(self, position: BeaconPosition) -> Hash:
        """The secret that a block at this position reveals.

        Raises Unavailable: `unknown_beacon`, `beacon_exhausted`.
        """
        held = self._held.get(position.anchor)
        if held is None:
            raise Unavailable("unknown_beacon", "the registered beacon chain has another key")
        return held.reveal(position.reveals)

    def moved(self) -> None:
        """Called when a block is final."""
        self._moved.set()

    async def follow(self) -> None:
        """Calculate the chains of the anchors in the state, if they are not in memory."""
        with self._chain.state() as state:
            validator = read_validator(state, self._key.address)
        if validator is None:
            return
        named = (validator.anchor, validator.next_anchor)
        for anchor in named:
            if anchor is not None and anchor not in self._held and anchor != self._foreign:
                await self._find(anchor)
        self._held = {anchor: held for anchor, held in self._held.items() if anchor in named}

    async def run(self) -> None:
        """Follow the state and register the next chain in time, until cancelled."""
        while True:
            self._moved = trio.Event()
            await self.follow()
            generation = self._generation_due()
            if generation is not None and not self._is_waiting():
                await self._register(generation)
            await self._moved.wait()

    def _generation_due(self) -> int | None:
        """The generation to register now, if any."""
        tip, params = self._chain.tip, self._chain.params
        epoch = epoch_of(tip.height + 1, params)
        with self._chain.state() as state:
            validator = read_validator(state, self._key.address)
            position = read_beacon_position(state, self._key.address, epoch)
        if validator is None or position is None or position.anchor not in self._held:
            return None
        left = self._held[position.anchor].length - position.reveals
        low = max(self._length // LOW_DIVISOR, MARGIN_EPOCHS * params.epoch_blocks)
        if is_anchor_pending(validator, epoch) or left > low:
            return None
        return self._generations[position.anchor] + 1

    def _count_generations(self) -> int:
        """How many a key may have had. A testnet's validator can use one up in nine hours, so this
        grows with the chain, and twice as fast as a validator that proposes every block needs."""
        return GENERATIONS_MAX + 2 * self._chain.tip.height // self._length

    def _is_waiting(self) -> bool:
        if self._registering is not None and self._transactions.mempool.contains(self._registering):
            return True
        return self._chain.tip.height < self._retry_at

    async def _register(self, generation: int) -> None:
        self._retry_at = Height(self._chain.tip.height + RETRY_BLOCKS)
        if generation >= self._count_generations():
            log.error("this key has no beacon chain %d; register a new validator", generation)
            return
        anchor = (await self._make(generation)).anchor
        try:
            # A validator pays no fee for this while no other anchor is pending.
            action = SetBeaconAnchor(anchor)
            self._registering = await self._transactions.submit_own(self._key, action, Amount(0))
        except (Invalid, Unavailable) as error:
            log.error("beacon chain %d cannot be registered: %s", generation, error)
        else:
            log.info("beacon chain %d is being registered", generation)

    async def _find(self, anchor: Hash) -> None:
        """Find the generation with this anchor, and keep its chain."""
        known = self._anchors.index(anchor) if anchor in self._anchors else len(self._anchors)
        for generation in range(known, self._count_generations()):
            rest = chain_below(await self._make(generation), anchor)
            if rest is not None:
                self._held[anchor], self._generations[anchor] = rest, generation
                return
        self._foreign = anchor
        log.error(
            "the registered beacon anchor %s of %s does not belong to this key; this validator"
            " cannot propose blocks until it registers an anchor of its own with SetBeaconAnchor",
            anchor.hex()[:16],
            format_address(self._key.address),
        )

    async def _make(self, generation: int) -> BeaconChain:
        seed = beacon_seed(self._key.secret, self._chain.genesis.network, generation)
        made = await trio.to_thread.run_sync(beacon_chain, seed, self._length)
        if generation == len(self._anchors):
            self._anchors.append(made.anchor)
        return made


def chain_below(chain: BeaconChain, anchor: Hash) -> BeaconChain | None:
    """The part of a chain that ends with `anchor`. None if that is no element of it."""
    places = {element: number * STRIDE for number, element in enumerate(chain.checkpoints)}
    places[chain.anchor] = chain.length
    element = anchor
    for steps in range(STRIDE):
        if element in places:
            return replace(chain, anchor=anchor, length=places[element] - steps)
        element = sha256(element)
    return None
