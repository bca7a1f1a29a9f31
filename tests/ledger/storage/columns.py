"""Small files, erasure-coded by hand, and providers that keep their columns."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.leaves import LEAF_BYTES
from p2p_aios.crypto.merkle import merkle_proof, merkle_root
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import DEALS, PROVIDERS, Challenge, Deal, Provider, Target
from p2p_aios.types.possession import LeafProof
from p2p_aios.types.storage import ConfirmColumn, OfferStorage, OrderStorage, ProveStorage
from p2p_aios.units import AIOS, Amount, Hash
from tests.ledger.world import OWNERS, World, cid, key

GIB_PRICE = Amount(1 << 30)
"""So that one leaf costs 1024 units in an epoch."""
BOND = Amount(10 * AIOS)
PROVIDERS_HERE = [key(f"provider {i}") for i in range(6)]


def leaves_of(name: str, column: int, leaves: int) -> list[bytes]:
    whole = [sha256(f"{name} {column} {i}".encode()) * (LEAF_BYTES // 32) for i in range(leaves)]
    return [*whole[:-1], whole[-1][:100]]


@dataclass
class Cloud:
    """A chain with providers that have whatever they confirmed."""

    world: World
    keys: Sequence[KeyPair]
    files: dict[Hash, tuple[str, int]] = field(default_factory=dict)
    """Name and number of leaves of a column, by deal."""

    def offer(self, room: int = 1000, price: int = 1, keys: Iterable[KeyPair] = ()) -> None:
        chosen = [*(keys or self.keys)]
        self.world.fund(*chosen)
        for number, each in enumerate(chosen):
            owner = OWNERS[number % len(OWNERS)].address
            terms = OfferStorage(owner, room, Amount(price), BOND)
            assert self.world.do((each, terms)) == ("ok",)

    def order(
        self, payer: KeyPair, name: str = "file", *, is_real: bool = True, **terms: int
    ) -> Hash:
        """Submit an order and return its deal. is_real: whether providers can fetch the file."""
        deal = self.world.last_id(payer, self.order_for(name, **terms))
        if is_real:
            self.files[deal] = name, terms.get("leaves", 7)
        return deal

    def order_for(self, name: str, **terms: int) -> OrderStorage:
        columns, leaves = terms.get("columns", 4), terms.get("leaves", 7)
        return OrderStorage(
            tuple(merkle_root(leaves_of(name, i, leaves)) for i in range(columns)),
            leaves,
            terms.get("needed", 2),
            cid(f"map of {name}"),
            terms.get("epochs", 5),
            Amount(terms.get("price", GIB_PRICE)),
            Amount(terms.get("surcharge", GIB_PRICE // 4)),
        )

    def deal(self, deal: Hash) -> Deal:
        return State(self.world.state).require(DEALS, deal)

    def provider(self, key: KeyPair) -> Provider | None:
        return State(self.world.state).get(PROVIDERS, key.address)

    def tasks(self, silent: Sequence[KeyPair] = ()) -> list[tuple[KeyPair, object]]:
        """What each provider would send now, except silent ones: one action each."""
        tasks: list[tuple[KeyPair, object]] = []
        for each in self.keys:
            provider = self.provider(each)
            if provider is None or each in silent:
                continue
            if provider.challenge is not None:
                proofs = tuple(self.answer(target) for target in provider.challenge.targets)
                tasks.append((each, ProveStorage(provider.challenge.epoch, proofs)))
            elif (confirmation := self._confirmation(each)) is not None:
                tasks.append((each, confirmation))
        return tasks

    def answer(self, target: Target) -> LeafProof:
        name, leaves = self.files[target.deal]
        column = leaves_of(name, target.column, leaves)
        return LeafProof(column[target.leaf], merkle_proof(column, target.leaf))

    def _confirmation(self, provider: KeyPair) -> ConfirmColumn | None:
        state = State(self.world.state)
        found = (
            ConfirmColumn(id, number)
            for id in self.files
            if (deal := state.get(DEALS, id)) is not None
            for number, column in enumerate(deal.columns)
            if column.heir == provider.address
        )
        return next(found, None)

    def await_challenge(self, provider: KeyPair) -> Challenge:
        """Go on until the provider has a challenge that it has not answered."""
        for _ in range(2 * self.world.params.epoch_blocks):
            found = self.provider(provider)
            if found is not None and found.challenge is not None:
                return found.challenge
            self.live(1, silent=[provider])
        raise AssertionError("no challenge in two epochs")

    def live(self, blocks: int, silent: Sequence[KeyPair] = ()) -> None:
        """Blocks in which everybody else does what it has to."""
        for _ in range(blocks):
            transactions = [self.world.free(k, action) for k, action in self.tasks(silent)]  # type: ignore[arg-type]
            # A deal may end at the start of the block. So a leader leaves out what came too late.
            built = self.world.build(transactions)
            receipts = self.world.block(*built.transactions).receipts
            assert {receipt.code for receipt in receipts} <= {"ok"}
            assert {error.code for _, error in built.rejected} <= {"unknown_deal", "not_drawn"}
