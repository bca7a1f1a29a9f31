"""The mempool keeps transactions, selects them for blocks, and removes some when it is full.

**Order.** Transactions of one account can only be included in the order of their nonces. So each
account has a queue. Between accounts, the transaction with the highest price (fee per byte) goes
first. If prices are equal, the earlier one goes first. For the price, and for the space in a block,
a transaction counts with its weight. So much work gets no place for the fee of a few bytes.

**Selection and removal.** Two rankings have one entry for each account. `_heads` contains the price
of the next transaction of each account, and is used to select transactions for a block. `_tails`
contains the price of the last transaction with a fee, and is used to remove transactions from a
full mempool. Removing the last one leaves no gap. Transactions that wait behind a gap are removed
first, whatever their fee. Each operation takes a few microseconds, also in a full mempool.

**Free transactions** have their own places in the mempool and in each block (`lanes`).

**Gossip.** A node sends a transaction to others only when it can be included: all earlier ones of
the account are in the chain or waiting here, and the sender can pay for all of them.

This module does no input or output. The ledger checks everything that depends on the state, except
the nonce, before `add`.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from p2p_aios.errors import Invalid, Trait, Unavailable, invariant
from p2p_aios.mempool.entrance import check_client_nonce, check_gap, check_means, check_replacement
from p2p_aios.mempool.eviction import cheapest, last_of_greediest
from p2p_aios.mempool.lanes import FreeLane, Lane, Limits, Priority, price_weight
from p2p_aios.mempool.queue import Entry, Queue, Rank, Ranking, choose
from p2p_aios.types.contracts import Preload, weigh_preloads
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Hash, Height

WAITING_PRICE: Final = 0
"""Price of a transaction behind a gap when space is needed. It cannot be included now, so it must
not displace others."""
REPEAT_BLOCKS: Final = 4
"""If a waiting transaction arrives again, it is sent to others again after this number of blocks,
then after twice as many, and so on. Some nodes may have missed it, but repetitions cost work."""
_PRICE_SHIFT: Final = 16
"""Prices are integers, ⌊fee · 2^16 / weight⌋, so that all nodes have the same order."""


class AddStatus(IntEnum):
    """Result of adding a transaction."""

    READY = 1
    """It can be included now: all earlier ones of the account are included or waiting here."""
    WAITING = 2
    """An earlier transaction of the account is missing."""
    KNOWN = 3
    """It was already here. Nothing changed."""


class Added(NamedTuple):
    admission: AddStatus
    displaced: tuple[Hash, ...]
    """Ids of the transactions that were replaced or removed for it."""


class Mempool:
    """Checked transactions that wait for a block."""

    def __init__(self, limits: Limits | None = None, priority: Priority = lambda _: 1) -> None:
        self._priority = priority
        self._limits = held = limits or Limits()
        self._paying = Lane(held.count_max, held.bytes_max)
        self._free = FreeLane(held.free_count_max, held.free_bytes_max)
        self._queues: dict[Address, Queue] = {}
        self._by_id: dict[Hash, CheckedTransaction] = {}
        self._arrivals = 0
        self._heads, self._tails = Ranking(), Ranking()
        self._expiring: dict[Height, dict[Hash, None]] = {}
        self._unannounced: OrderedDict[Hash, None] = OrderedDict()
        self.on_change: Callable[[Address], None] = lambda _: None
        """Called with the account after each change of its waiting transactions."""

    def __len__(self) -> int:
        return len(self._by_id)

    @property
    def bytes_held(self) -> int:
        """Total size of all waiting transactions."""
        return self._paying.bytes + self._free.bytes

    @property
    def has_unannounced(self) -> bool:
        """Whether `take_unannounced` may find something."""
        return bool(self._unannounced)

    def contains(self, id: Hash) -> bool:
        return id in self._by_id

    def get(self, id: Hash) -> CheckedTransaction | None:
        return self._by_id.get(id)

    def accounts(self) -> Iterable[Address]:
        """Accounts with waiting transactions."""
        return self._queues.keys()

    def promised_nonce(self, account: Address) -> int:
        """The nonce after the waiting transactions of an account without a gap; 0 if none wait.

        `pending_nonce` is the larger one of this and the nonce in the state.
        """
        queue = self._queues.get(account)
        if queue is None or queue.head() is None:
            return 0
        return self.pending_nonce(account, queue.next_nonce)

    def pending_nonce(self, account: Address, account_nonce: int) -> int:
        """Nonce for the next transaction of an account. account_nonce: its nonce in the state."""
        queue = self._queues.get(account)
        return account_nonce if queue is None else queue.pending_nonce(account_nonce)

    def is_ready(self, id: Hash) -> bool:
        """Whether a transaction waits here and can be included now."""
        transaction = self._by_id.get(id)
        if transaction is None:
            return False
        queue = self._queues[transaction.sender]
        return transaction.body.nonce < queue.pending_nonce(queue.next_nonce)

    def add(
        self,
        transaction: CheckedTransaction,
        account_nonce: int,
        now_height: Height,
        *,
        is_heard: bool = False,
        replaces: Hash | None = None,
        cost: int = 0,
        balance: int = 0,
        weight: int | None = None,
        preloads: Sequence[Preload] = (),
        prepaid: int = 0,
    ) -> Added:
        """Add a transaction.

        cost: the largest amount that it can take from the sender's account.
        weight: the space that it takes in a block. By default, its bytes.
        preloads: further weight, which it shares with all that have the same. Its price counts it.
        prepaid: what somebody else has paid for it. Its price counts this like a fee.
        account_nonce, balance: those of the sender in the finalized state.
        is_heard: whether it came by gossip. Otherwise it came from a client, and this node sends it
        to others. replaces: id of a waiting transaction that the client wants to replace.

        Raises Invalid: `expired`, `nonce_too_low`, `nonce_taken`, `replacement_underpriced`,
        `funds_insufficient`; Unavailable: `nonce_too_far`, `nonce_gap`, `mempool_full`.
        """
        if transaction.id in self._by_id:
            return Added(AddStatus.KNOWN, ())
        sender, nonce = transaction.sender, transaction.body.nonce
        queue = self._queues.get(sender)
        if queue is not None:
            account_nonce = max(account_nonce, queue.next_nonce)
        self._check_admissible(transaction, account_nonce, now_height)
        self._advance(sender, account_nonce)
        queue = self._queues.get(sender)
        pending_nonce = self.pending_nonce(sender, account_nonce)
        replaced = queue.entries.get(nonce) if queue else None
        if is_heard:
            check_gap(queue, nonce, pending_nonce, self._limits.gap_count_max)
        else:
            check_client_nonce(nonce, pending_nonce, replaced, replaces)
        if replaced is not None:
            check_replacement(replaced.transaction, transaction)
        check_means(queue, replaced, cost, balance)
        weight = weight or len(transaction.raw)
        rank = self._rank(transaction, weight + weigh_preloads(preloads), prepaid)
        is_ready = nonce <= pending_nonce
        # The gossip message itself is passed on, so this node need not send the transaction again.
        is_told = is_heard and is_ready
        entry = Entry(
            transaction, rank, weight, cost, is_told, now_height + REPEAT_BLOCKS, REPEAT_BLOCKS
        )
        entry.preloads = frozenset(preloads)
        displaced = self._make_room(entry, rank[0] if is_ready else WAITING_PRICE, replaced)
        self._insert(entry, account_nonce)
        if is_ready:
            self._tell(self._queues[sender], nonce)
        return Added(AddStatus.READY if is_ready else AddStatus.WAITING, displaced)

    def may_repeat(self, id: Hash, now_height: Height) -> bool:
        """Whether to send a waiting transaction to others again. If so, it counts as sent."""
        if not self.is_ready(id):
            return False
        transaction = self._by_id[id]
        entry = self._queues[transaction.sender].entries[transaction.body.nonce]
        if now_height < entry.quiet_until:
            return False
        entry.pause *= 2
        entry.quiet_until = now_height + entry.pause
        return True

    def announce(self, id: Hash) -> None:
        """Send a waiting transaction to others, even if it was sent before."""
        self._unannounced[id] = None
        if len(self._unannounced) > 2 * self._limits.count_max:
            # Nobody takes them, because there are no peers. Keep only those that still wait.
            waiting = (id for id in self._unannounced if id in self._by_id)
            self._unannounced = OrderedDict.fromkeys(waiting)

    def select(
        self, weight_max: int, count_max: int, ahead: Mapping[Address, int]
    ) -> tuple[CheckedTransaction, ...]:
        """Select transactions for a block: first some free ones, then those with the highest price.

        ahead: nonces of accounts that have changed in the blocks between the finalized one and the
        new one. Transactions with lower nonces are left out. If a transaction does not fit into the
        block, no later ones of its account are selected. After `MISFITS_MAX` such transactions, the
        block counts as full.
        """
        free = self._free.counts
        return tuple(choose(self._heads, self._queues, free, ahead, weight_max, count_max))

    def forget_finalized(self, nonces: Mapping[Address, int], height: Height) -> None:
        """Remove transactions that a final block has included, and those that have expired.

        nonces: the new nonces of the accounts that the block has changed.
        """
        for account, nonce in nonces.items():
            self._advance(account, nonce)
        # There are few keys, because the lifetime of transactions is limited.
        for expiry in [expiry for expiry in self._expiring if expiry <= height]:
            for id in list(self._expiring[expiry]):
                self.remove(id)

    def remove(self, id: Hash) -> None:
        """Remove a transaction that the ledger has refused. It may be unknown."""
        transaction = self._by_id.get(id)
        if transaction is None:
            return
        queue = self._queues[transaction.sender]
        self._drop(queue, transaction.body.nonce)
        self._place(transaction.sender, queue)

    def take_unannounced(self, bytes_max: int) -> tuple[CheckedTransaction, ...]:
        """Transactions to send to others, the oldest first, up to `bytes_max` bytes."""
        batch: list[CheckedTransaction] = []
        while self._unannounced:
            id = next(iter(self._unannounced))
            transaction = self._by_id.get(id)
            if transaction is not None:
                bytes_max -= len(transaction.raw)
                if bytes_max < 0:
                    break
                batch.append(transaction)
            del self._unannounced[id]
        return tuple(batch)

    def _check_admissible(
        self, transaction: CheckedTransaction, account_nonce: int, now_height: Height
    ) -> None:
        body = transaction.body
        if body.expires <= now_height:
            raise Invalid(
                "expired",
                f"its last height was {body.expires}, and height {now_height} is already final",
                Trait.PAST,
            )
        if body.nonce < account_nonce:
            raise Invalid(
                "nonce_too_low",
                f"the account has already used nonce {body.nonce}; its next one is {account_nonce}",
                Trait.OUTRUN,
                Trait.PAST,
                expected=account_nonce,
            )
        if body.nonce >= account_nonce + self._limits.account_count_max:
            raise Unavailable(
                "nonce_too_far",
                f"at most {self._limits.account_count_max} transactions of an account may wait",
                Trait.OUTRUN,
            )

    def _rank(self, transaction: CheckedTransaction, weight: int, prepaid: int) -> Rank:
        self._arrivals += 1
        queue = self._queues.get(transaction.sender)
        waiting = (entry.transaction for entry in queue.entries.values()) if queue else ()
        fee = (transaction.body.fee + prepaid) * price_weight(self._priority, transaction, waiting)
        price = (fee << _PRICE_SHIFT) // weight
        return (-price, self._arrivals, transaction.sender)

    def _lane(self, entry: Entry) -> Lane:
        return self._free if entry.is_free else self._paying

    def _make_room(
        self, entry: Entry, negated_price: int, replaced: Entry | None
    ) -> tuple[Hash, ...]:
        """Remove others to make space for `entry`. Raises Unavailable(`mempool_full`)."""
        transaction = entry.transaction
        lane, going = self._lane(entry), replaced.transaction if replaced else None
        same = going if replaced is not None and self._lane(replaced) is lane else None
        count, size = lane.excess(transaction, same)
        if lane is self._free:
            account_count_max = self._limits.free_account_count_max
            victims = last_of_greediest(
                self._free, self._queues, transaction, account_count_max, count, size
            )
        elif count <= 0 and size <= 0 and going is None:
            return ()
        else:
            victims = cheapest(
                self._tails, self._queues, transaction.sender, negated_price, count, size
            )
        if going is not None:
            victims.append(going)
        for victim in victims:
            self.remove(victim.id)
        return tuple(victim.id for victim in victims)

    def _insert(self, entry: Entry, account_nonce: int) -> None:
        transaction = entry.transaction
        account, nonce = transaction.sender, transaction.body.nonce
        queue = self._queues.get(account)
        if queue is None:
            queue = self._queues[account] = Queue(account_nonce)
        invariant(
            nonce not in queue.entries,
            "a replaced transaction is removed before the new one is added",
        )
        queue.put(nonce, entry)
        self._by_id[transaction.id] = transaction
        self._lane(entry).enter(transaction)
        self._expiring.setdefault(transaction.body.expires, {})[transaction.id] = None
        self._place(account, queue)

    def _drop(self, queue: Queue, nonce: int) -> None:
        """Remove one transaction. The caller must then call `_place`."""
        lane = self._lane(queue.entries[nonce])
        transaction = queue.take(nonce)
        del self._by_id[transaction.id]
        lane.leave(transaction)
        expiring = self._expiring[transaction.body.expires]
        del expiring[transaction.id]
        if not expiring:
            del self._expiring[transaction.body.expires]

    def _advance(self, account: Address, nonce: int) -> None:
        """Remove the transactions below the new nonce of an account: they are included or void."""
        queue = self._queues.get(account)
        if queue is None or nonce <= queue.next_nonce:
            return
        for passed in [waiting for waiting in queue.entries if waiting < nonce]:
            self._drop(queue, passed)
        queue.next_nonce = nonce
        self._place(account, queue)
        self._tell(queue, nonce)

    def _tell(self, queue: Queue, nonce: int) -> None:
        """Send the transaction at `nonce`, and those after it that can now be included."""
        while (entry := queue.entries.get(nonce)) is not None:
            if not entry.is_told:
                entry.is_told = True
                self.announce(entry.transaction.id)
            nonce += 1

    def _place(self, account: Address, queue: Queue) -> None:
        """Update both rankings after a change of the queue. Remove an empty queue."""
        head, tail = queue.head(), queue.tail()
        self._heads.place(account, head.rank if head else None)
        rank = tail.rank if tail and not tail.is_free else None
        if rank is not None and queue.has_gap():
            rank = (WAITING_PRICE, *rank[1:])
        self._tails.place(account, rank)
        if not queue.entries:
            del self._queues[account]
        self.on_change(account)
