"""Receives transactions, checks them, sends them to other nodes, and selects them for blocks.

Transactions arrive by RPC or gossip. Each is checked once in a worker thread, and then against the
final state. This node sends them to others in batches. A transaction can be too early for this
node, for example a commit to a round whose first block it does not have yet. Such a transaction is
kept for a few blocks (`early`). Clients and peers each have a backlog, which limits them to what
the chain finalizes. Beyond it, clients are refused, and the messages of peers wait (`hearing`).

A sender pays only when a transaction is included. So this node sends a transaction to others only
when it can be included, and repeats it less and less often.
"""

import logging
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.activation.records import ACTIVE
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.inclusion import check_fee
from p2p_aios.ledger.lookup import read_account, read_validator
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.mempool.backlog import Backlog, is_ordinary
from p2p_aios.mempool.checked import is_sound_unread
from p2p_aios.mempool.intake import GOSSIP_NODES, Intake
from p2p_aios.mempool.mempool import AddStatus, Mempool
from p2p_aios.mempool.outcomes import Outcomes, Renewals
from p2p_aios.network.topics import MESSAGE_BYTES_TARGET, GossipMessage, Topic, ValidationResult
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.chain.local_chain import Ancestry, Chain
from p2p_aios.node.pool.checks import SharedChecks
from p2p_aios.node.pool.early import EARLY_BLOCKS, EarlyTransactions
from p2p_aios.node.pool.hearing import Heard, Hearing
from p2p_aios.params import Params
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.types.action import Action
from p2p_aios.types.compute import DeclineJob
from p2p_aios.types.transaction import CheckedTransaction, TransactionBatch
from p2p_aios.units import Address, Amount, Hash, Height

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.network.gossip import Gossip

COALESCE_S: Final = 0.02
"""How long a new transaction waits for others that can be sent in the same message."""
BUSY_COUNT: Final = 16
"""If a message has at least this number of transactions, the next message waits longer."""
BUSY_COALESCE_S: Final = 0.25
"""This longer time. Each message costs every node some milliseconds, whatever its size. While
blocks are full, a delay of half a block does not matter."""
GOSSIP_CHECKS_MAX: Final = 2
"""Portions of batches from gossip that are checked at the same time. So they cannot delay a
proposal."""
CLIENT_CHECKS_MAX: Final = 2
"""The same for batches from clients."""
ADMISSIONS_MAX: Final = 64
"""Transactions of a batch that are added without a pause. This takes a few milliseconds. Then other
tasks can run, for example consensus."""
REFUSED_BLOCKS: Final = 4
"""For how many blocks a refused transaction from gossip is ignored. It may become valid later, for
example when its sender gets coins. But checking each repetition would cost too much."""
REFUSED_MAX: Final = 16_384
OWN_TRIES_MAX: Final = 8
"""How many times the node signs its own transaction if another program takes the nonce first."""

log = logging.getLogger(__name__)


class TransactionPool:
    """The mempool, and the exchange of its transactions with clients and other nodes."""

    def __init__(self, chain: Chain, gossip: "Gossip") -> None:
        self.mempool = Mempool(priority=chain.rulebook.priority)
        self._chain = chain
        self._gossip = gossip
        self._checks = SharedChecks(chain.chain_id, chain.rulebook.vocabulary)
        self.early = EarlyTransactions()
        self.outcomes = Outcomes()
        self._renewals = Renewals()
        self._client_backlog = Backlog(chain.params.block_interval_ms)
        self._gossip_backlog = Backlog(chain.params.block_interval_ms, GOSSIP_NODES)
        self.intake = Intake[GossipMessage](self._gossip_backlog, chain.rulebook.urgent_tags)
        self._hearing = Hearing(self.intake, self._hear_all, chain.params)
        self._refused: OrderedDict[Hash, Height] = OrderedDict()
        """Refused transactions from gossip. Up to the given height, they are ignored."""
        self._hand_backs: dict[Hash, CheckedTransaction] = {}
        """The free ones. They become void when their work ends."""
        self._listeners: list[Callable[[CheckedTransaction], None]] = []
        self._fresh = trio.Event()
        self._signing = trio.Lock()
        self._gossip_checks = trio.CapacityLimiter(GOSSIP_CHECKS_MAX)
        self._client_checks = trio.CapacityLimiter(CLIENT_CHECKS_MAX)

    def listen(self, listener: Callable[[CheckedTransaction], None]) -> None:
        """Call `listener` with each new transaction that can be included. It must not block."""
        self._listeners.append(listener)

    async def submit(self, raw: bytes, replaces: Hash | None = None) -> Hash:
        """Add a transaction of a client, and send it to other nodes. Returns its id.

        replaces: id of a waiting transaction that the client wants to replace. Raises Invalid and
        Unavailable with the codes of `check_transaction`, `check_admission` and `Mempool.add`.
        """
        (transaction,) = await self.check((raw,))
        with self._chain.state() as state:
            return self._take(state, transaction, replaces)

    async def submit_all(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        """As `submit` for each transaction, in order. Returns the id or the refusal of each.

        This is the way of clients, so it can refuse with `overloaded` (`mempool.backlog`).
        """
        overload, tags = self._client_backlog.overload(), self._chain.rulebook.urgent_tags
        if overload is None:
            return await self._take_all(submissions)
        least = overload.details["least"]
        urgent = [each for each in submissions if not is_ordinary(each.raw, least, tags)]
        results = dict(zip(urgent, await self._take_all(urgent), strict=True))
        return [results.get(each) or overload.again() for each in submissions]

    async def _take_all(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        await self._give_way(len(submissions))
        await self.check_ahead([each.raw for each in submissions])
        results: list[Hash | AiosError] = []
        for low in range(0, len(submissions), ADMISSIONS_MAX):
            await trio.lowlevel.checkpoint()
            with self._chain.state() as state:
                for each in submissions[low : low + ADMISSIONS_MAX]:
                    try:
                        transaction = self._checks.result(each.raw)
                        results.append(self._take(state, transaction, each.replaces))
                    except (Invalid, Unavailable) as refusal:
                        results.append(refusal)
        return results

    async def submit_own(self, key: KeyPair, action: Action, fee: Amount | None = None) -> Hash:
        """Sign and submit an action with a key of this node. By default, it has the minimum fee.

        If another program with the same key has used the nonce first, the next one is tried. Raises
        as `submit`.
        """
        # Only one at a time, because the next nonce is known only after `submit`.
        async with self._signing:
            for tries_left in reversed(range(OWN_TRIES_MAX)):
                signed = sign_action(
                    key,
                    self._chain.chain_id,
                    self._chain.params,
                    action,
                    nonce=self.next_nonce(key.address),
                    expires=expiry(self._chain.params, self._chain.tip.height),
                    fee=fee,
                    tariff=self._fee_min,
                )
                try:
                    return await self.submit(signed.raw)
                except (Invalid, Unavailable) as refusal:
                    if not refusal.has(Trait.OUTRUN) or not tries_left:
                        raise
        raise AssertionError("the last try returns or raises")

    async def check(
        self, raws: Sequence[bytes], limiter: trio.CapacityLimiter | None = None
    ) -> tuple[CheckedTransaction, ...]:
        """Check form and signature of each transaction, unless the result is known.

        Raises Invalid for the first invalid transaction.
        """
        return await self._checks.check(raws, limiter)

    async def check_ahead(self, raws: Sequence[bytes]) -> None:
        """Check transactions of clients together, before `submit`.

        The results are kept, also those of invalid transactions.
        """
        await self._checks.check_ahead(raws, self._client_checks)

    def select(self, ancestry: Ancestry, count_max: int) -> tuple[CheckedTransaction, ...]:
        """Select transactions for a block on `ancestry`, those with the highest price first."""
        # The oldest block comes first, so that newer ones replace its nonces.
        ahead = _nonces_after(reversed(ancestry.layers))
        return self.mempool.select(self._chain.params.block_bytes_max, count_max, ahead)

    def next_nonce(self, address: Address) -> int:
        """Nonce for the next transaction of an account, after those that wait here."""
        with self._chain.state() as state:
            return self.mempool.pending_nonce(address, read_account(state, address).nonce)

    def is_handing_back(self, worker: Address) -> bool:
        """Tell whether a free `DeclineJob` of this worker waits for a block."""
        waiting = self._hand_backs.values()
        return any(it.sender == worker and self.mempool.is_ready(it.id) for it in waiting)

    def drop(self, rejected: Sequence[tuple[CheckedTransaction, Invalid]]) -> None:
        """Remove transactions that a block could not include, unless they are only too early."""
        for transaction, error in rejected:
            if not error.has(Trait.EARLY):
                self.mempool.remove(transaction.id)

    def forget_finalized(self, final: Sequence[Candidate]) -> None:
        """After new final blocks, remove their transactions, and try the early ones again."""
        height = self._chain.tip.height
        for block in final:
            self.outcomes.settle(block.transactions)
            self._hearing.note_block()
        self.mempool.forget_finalized(_nonces_after(final), height)
        self._checks.forget_expired(height)
        for backlog in (self._client_backlog, self._gossip_backlog):
            for block in final:
                backlog.note_block(block.block.header.timestamp_ms, block.transactions)
            backlog.forget(height, self.mempool.contains)
        with self._chain.state() as state:
            self._drop_void_hand_backs(state)
            for held in self.early.take():
                if self._hear(state, held.transaction, held.until):
                    # The gossip message with this transaction was not forwarded.
                    self.mempool.announce(held.transaction.id)
                elif not self.early.holds(held.transaction.id):
                    self.early.give_up(held.transaction)
        self._renew(height)
        # Some transactions may have waited for an earlier one that is now included.
        if self.mempool.has_unannounced:
            self._fresh.set()

    async def run(self) -> None:
        """Exchange transactions by gossip until cancelled."""
        async with trio.open_nursery() as nursery:
            messages = await self._gossip.join(Topic.TRANSACTIONS, self._hearing.validate)
            nursery.start_soon(self._hearing.run, self._gossip)
            nursery.start_soon(self._announce)
            async for _ in messages:
                pass  # `_hear_all` has already added them

    def _drop_void_hand_backs(self, state: StateReader) -> None:
        """At once, because their workers send nothing meanwhile, and a reveal cannot wait long."""
        chain = self._chain
        for id, transaction in list(self._hand_backs.items()):
            try:
                check_admission(chain.rulebook, state, chain.params, chain.tip.height, transaction)
            except Invalid, Unavailable:
                self.mempool.remove(id)
            if not self.mempool.contains(id):
                del self._hand_backs[id]

    async def _announce(self) -> None:
        wait_s = COALESCE_S
        while True:
            await self._fresh.wait()
            await trio.sleep(wait_s)
            self._fresh, wait_s = trio.Event(), COALESCE_S
            while batch := self.mempool.take_unannounced(MESSAGE_BYTES_TARGET):
                if len(batch) >= BUSY_COUNT:
                    wait_s = BUSY_COALESCE_S
                raws = tuple(transaction.raw for transaction in batch)
                try:
                    await self._gossip.publish(
                        Topic.TRANSACTIONS, schema.encode_as(TransactionBatch, raws)
                    )
                except Exception:  # libp2p has many types; `_renew` sends them again
                    log.exception("%d transactions not sent", len(raws))

    async def _hear_all(self, raws: Sequence[bytes], is_whole: bool) -> Heard:
        """Handle transactions from gossip. is_whole: whether they are all of their message."""
        await self._give_way(len(raws))
        unknown = self._checks.count_unknown(raws)
        try:
            transactions = await self.check(raws, self._gossip_checks)
        except Invalid as error:
            log.debug("transactions refused code=%s", error.code)
            return Heard(await self._blame(raws), waste=len(raws))
        worthy: list[Hash] = []
        for low in range(0, len(transactions), ADMISSIONS_MAX):
            await trio.lowlevel.checkpoint()
            until = Height(self._chain.tip.height + EARLY_BLOCKS)
            with self._chain.state() as state:
                part = transactions[low : low + ADMISSIONS_MAX]
                worthy += [each.id for each in part if self._hear(state, each, until)]
        # Transactions that were waiting for one of these are sent after the next block. Most other
        # nodes did not have this gap.
        if is_whole and 2 * len(worthy) >= len(transactions):
            # An honest relay passes on such a message, too. So the rest counts against nobody.
            return Heard(ValidationResult.ACCEPT, waste=0)
        # The rest of the message is deferred, or mostly useless. Forward only the good ones, so
        # that nobody can make all nodes check hundreds of transactions by paying for a few.
        for id in worthy:
            self.mempool.announce(id)
            self._fresh.set()
        return Heard(ValidationResult.IGNORE, waste=max(0, unknown - len(worthy)))

    async def _give_way(self, count: int) -> None:
        """Let a block go before many new transactions. If it is late, all work on it is lost."""
        if count >= BUSY_COUNT:
            await self._chain.until_executed()

    async def _blame(self, raws: Sequence[bytes]) -> ValidationResult:
        """The verdict on a batch that did not decode or has a bad transaction. Nodes that do not
        know a new chapter pass on what we refuse: if that cost them our connection, the network
        would split before the chapter is active."""
        is_sound = bool(raws) and await trio.to_thread.run_sync(
            is_sound_unread, raws, self._chain.chain_id, limiter=self._gossip_checks
        )
        return ValidationResult.IGNORE if is_sound else ValidationResult.REJECT

    def _take(
        self, state: StateReader, transaction: CheckedTransaction, replaces: Hash | None
    ) -> Hash:
        """Handle a transaction of a client. Returns its id."""
        if not self.mempool.contains(transaction.id):
            self._admit(state, transaction, replaces=replaces)
            self._renewals.watch(transaction.id, self._chain.tip.height)
            self._client_backlog.add(transaction, self._chain.tip.height)
            self._fresh.set()
        return transaction.id

    def _hear(self, state: StateReader, transaction: CheckedTransaction, until: Height) -> bool:
        """Handle a transaction from gossip. Returns whether to forward it."""
        height = self._chain.tip.height
        if self.mempool.contains(transaction.id):
            return self.mempool.may_repeat(transaction.id, height)
        if self._refused.get(transaction.id, -1) >= height:
            return False
        try:
            return self._admit(state, transaction, is_heard=True) is AddStatus.READY
        except (Invalid, Unavailable) as error:
            if error.has(Trait.EARLY):
                self._hold(state, transaction, until)
                return False
            log.debug("transaction %s refused code=%s", transaction.id.hex()[:16], error.code)
        self._refused[transaction.id] = Height(height + REFUSED_BLOCKS)
        if len(self._refused) > REFUSED_MAX:
            self._refused.popitem(last=False)
        return False

    def _hold(self, state: StateReader, transaction: CheckedTransaction, until: Height) -> None:
        """Keep a transaction that is too early, if its sender can pay for it."""
        if self._chain.tip.height >= until or not self.early.has_room(transaction):
            return
        if self._can_pay(state, transaction):
            self.early.hold(transaction, until)

    def _fee_min(self, params: Params, size_bytes: int, action: Action) -> int:
        with self._chain.state() as state:
            editions = State(state).require(ACTIVE).editions
        return self._chain.rulebook.fee_min(params, size_bytes, action, editions)

    def _can_pay(self, state: StateReader, transaction: CheckedTransaction) -> bool:
        if read_validator(state, transaction.sender) is not None:
            return True
        try:
            account = read_account(state, transaction.sender)
            editions = State(state).require(ACTIVE).editions
            least = self._chain.rulebook.least_fee(self._chain.params, transaction, editions)
            rule = self._chain.rulebook.rules(State(state)).find(transaction.body.action)
            # Whether it is prepaid shows only later. Until then, the sender's coins vouch for it.
            check_fee(least, Amount(least) if rule.is_prepaid else transaction.body.fee, account)
        except Invalid:
            return False
        return True

    def _admit(
        self,
        state: StateReader,
        transaction: CheckedTransaction,
        *,
        is_heard: bool = False,
        replaces: Hash | None = None,
    ) -> AddStatus:
        height = self._chain.tip.height
        found = check_admission(
            self._chain.rulebook, state, self._chain.params, height, transaction
        )
        added = self.mempool.add(
            transaction,
            found.account.nonce,
            height,
            is_heard=is_heard,
            replaces=replaces,
            cost=found.cost,
            weight=found.weight,
            preloads=found.preloads,
            prepaid=found.prepaid,
            balance=found.account.balance,
        )
        if not transaction.body.fee and isinstance(transaction.body.action, DeclineJob):
            self._hand_backs[transaction.id] = transaction
        if added.admission is AddStatus.READY:
            # Others may never be included, and could displace those that a client waits for.
            self.outcomes.watch(transaction)
            if is_heard:
                self._gossip_backlog.add(transaction, height)
            for listener in self._listeners:
                listener(transaction)
        return added.admission

    def _renew(self, height: Height) -> None:
        for id, pause in self._renewals.take_due(height).items():
            if self.mempool.contains(id):
                self._renewals.watch(id, height, 2 * pause)
                # Do not send it if an earlier transaction is missing now.
                if self.mempool.is_ready(id):
                    self.mempool.announce(id)


def _nonces_after(blocks: Iterable[Candidate]) -> dict[Address, int]:
    """Next nonces of the senders in these blocks. The oldest block must come first."""
    return {t.sender: t.body.nonce + 1 for block in blocks for t in block.transactions}
