"""A chain in a dictionary: four validators, some accounts, blocks executed one after the other."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.beacon import BeaconChain, beacon_chain
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.agents.records import AGENTS, DEPOSITS
from p2p_aios.ledger.audit import audit_supply
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.compute.records import WORKERS as OFFERS
from p2p_aios.ledger.compute.trainings.records import TRAININGS
from p2p_aios.ledger.datasets.checks import CHECKS
from p2p_aios.ledger.environment import BlockContext, epoch_of
from p2p_aios.ledger.execute import BuiltBlock, Execution, build_block, execute_block
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    ROW_OFFERS,
    TASK_INDEX,
    TASKS,
    LearningRound,
    LearningTask,
)
from p2p_aios.ledger.lookup import read_account, read_beacon_position, read_round
from p2p_aios.ledger.money.records import ACCOUNTS, SUPPLY, Supply
from p2p_aios.ledger.registry.records import CHAIN, ChainState
from p2p_aios.ledger.registry.records import VALIDATORS as PLEDGES
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.scores.records import EPOCH_POOLS
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.storage.records import PROVIDERS, STORAGE_ESCROW
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.params import MAINNET, Params
from p2p_aios.types.action import Action
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.event import Event
from p2p_aios.types.genesis import Genesis, GenesisAccount, GenesisValidator, chain_id
from p2p_aios.types.learning import (
    AttestRound,
    CommitUpdate,
    InspectUpdates,
    Reason,
    RevealUpdate,
    RoundResult,
    Score,
    SealResult,
    SubmitTask,
    Verdict,
    result_seal,
    update_commitment,
)
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import CheckedTransaction, TransactionBody, sign_transaction
from p2p_aios.units import AIOS, ZERO_HASH, Address, Amount, Cid, Hash, Height, Millis
from tests.ledger.books import Books
from tests.ledger.sharing import Sharing

PARAMS = replace(
    MAINNET,
    epoch_blocks=10,
    era_epochs=4,
    beacon_chain_length=4096,
    evidence_epochs=3,
    reveal_blocks_min=2,
    attest_blocks_min=2,
    validator_bond_min=Amount(20 * AIOS),
    founding_epochs=4,
)
FUNDS = Amount(1000 * AIOS)
DORMANT_SAT = 10**9
FEE = Amount(AIOS // 40)
"""Ample, but for tasks of many rounds or seats."""
FEE_BYTES = 1024
WORKER_BOND = PARAMS.worker_bond_min
TEST_ROWS = 360
SCORE = Score(loss=123, correct=9, rows=10)


def key(name: str) -> KeyPair:
    """A key that anyone can make again from its name."""
    return KeyPair.from_secret(sha256(name.encode()))


def cid(name: str) -> Cid:
    return cid_of(name.encode())


VALIDATORS = sorted((key(f"validator {i}") for i in range(4)), key=lambda k: k.address)
OWNERS = [key(f"owner {i}") for i in range(4)]
WORKERS = [key(f"worker {i}") for i in range(3)]
ALICE, BOB = key("alice"), key("bob")
CHAINS = [beacon_chain(validator.secret, 4096) for validator in VALIDATORS]


def make_genesis(params: Params = PARAMS, **changes: Any) -> Genesis:
    founders = tuple(
        GenesisValidator(owner.address, validator.public_key, validator.public_key, chain.anchor)
        for owner, validator, chain in zip(OWNERS, VALIDATORS, CHAINS, strict=True)
    )
    rich = tuple(GenesisAccount(k.address, FUNDS) for k in (ALICE, BOB, *WORKERS))
    genesis = Genesis("test", Millis(0), params, DORMANT_SAT, founders, rich)
    return replace(genesis, **changes)


@dataclass(frozen=True)
class Update:
    """What a worker would train, with the salt that hides it."""

    worker: KeyPair
    cid: Cid
    salt: Hash = ZERO_HASH


class World:
    """The chain. After every block the whole supply is counted, twice."""

    def __init__(
        self, params: Params = PARAMS, rulebook: Rulebook = RULEBOOK, **genesis_changes: Any
    ) -> None:
        self.params = params
        self.rulebook = rulebook
        genesis = make_genesis(params, **genesis_changes)
        self.chain_id = chain_id(genesis)
        self.state: dict[bytes, bytes] = genesis_state(genesis, rulebook)
        self.sharing = Sharing()
        self.sharing.follow(self.state)
        self.height = 0
        self.events: list[Event] = []
        """Of the last block: its own, then those of its receipts."""
        self.chains: dict[Hash, BeaconChain] = {chain.anchor: chain for chain in CHAINS}
        self.audit_each_block = True
        self.books = Books(genesis)

    def context(self, proposer: int | None = None, **changes: Any) -> BlockContext:
        """Of the next block; validators take turns."""
        height = Height(self.height + 1)
        epoch = epoch_of(height, self.params)
        seat = height % len(VALIDATORS) if proposer is None else proposer
        address = VALIDATORS[seat].address
        position = read_beacon_position(self.state, address, epoch)
        assert position is not None
        reveal = self.chains[position.anchor].reveal(position.reveals)
        now = Millis(height * 500)
        context = BlockContext(self.chain_id, self.params, height, epoch, now, address, reveal)
        return replace(context, **changes)

    def transaction(self, sender: KeyPair, action: Action, **changes: Any) -> CheckedTransaction:
        """A valid one for the next block, but for `changes` to its body."""
        nonce = read_account(self.state, sender.address).nonce
        expires = Height(self.height + 100)
        fee = Amount(max(FEE, self.rulebook.fee_min(self.params, FEE_BYTES, action)))
        body = TransactionBody(self.chain_id, sender.public_key, nonce, fee, expires, action)
        return sign_transaction(sender, replace(body, **changes))

    def execute(self, transactions: Sequence[CheckedTransaction], **context: Any) -> Execution:
        """The next block's execution, without applying it."""
        return execute_block(
            self.rulebook, self.state, self.context(**context), transactions, self.sharing.shares
        )

    def build(self, candidates: Sequence[CheckedTransaction], **context: Any) -> BuiltBlock:
        return build_block(
            self.rulebook, self.state, self.context(**context), candidates, self.sharing.shares
        )

    def block(self, *transactions: CheckedTransaction, **context: Any) -> Execution:
        """Execute and apply the next block."""
        execution = self.execute(transactions, **context)
        self._explain(transactions, execution)
        for state_key, value in execution.writes.items():
            if value is None:
                del self.state[state_key]
            else:
                self.state[state_key] = value
        self.sharing.follow(execution.writes)
        self.height += 1
        self.events = list(execution.events)
        for receipt in execution.receipts:
            self.events.extend(receipt.events)
        if self.audit_each_block:
            self._audit(transactions, execution)
        return execution

    def _explain(self, transactions: Sequence[CheckedTransaction], execution: Execution) -> None:
        """Fees and the payments that events name are all that changes balances.

        The histories of accounts are made of them. So a chapter whose events hide a payment fails.
        """
        changes: Counter[Address] = Counter()
        for transaction, receipt in zip(transactions, execution.receipts, strict=True):
            changes[transaction.sender] -= receipt.fee
        receipts = [event for receipt in execution.receipts for event in receipt.events]
        for event in (*execution.events, *receipts):
            for account, units in event.payments():
                changes[account] += units
        written = {
            Address(state_key[1:]): ACCOUNTS.decode(value).balance
            for state_key, value in execution.writes.items()
            if state_key[:1] == ACCOUNTS.prefix and value is not None
        }
        for account in changes.keys() | written.keys():
            before = self.balance(account)
            assert written.get(account, before) - before == changes[account]

    def _audit(self, transactions: Sequence[CheckedTransaction], execution: Execution) -> None:
        """Every unit lies where the ledger says, and where its receipts say."""
        found = audit_supply(self.state.items(), self.rulebook.tables)
        assert found.is_sound
        if self.rulebook is not RULEBOOK:
            return  # the books know no events but ours
        self.books.enter(transactions, execution)
        supply = found.supply
        assert self.books.totals() == (
            supply.held_by(ACCOUNTS),
            self.escrow,
            self.bonds + self.pledges,
            supply.held_by(EPOCH_POOLS),
            supply.accrued,
            supply.fees,
            supply.treasury,
            supply.reserve,
        )
        for address, balance in self.books.balances.items():
            assert self.balance(address) == balance

    def blocks(self, count: int) -> list[Event]:
        """Empty blocks; returns all their events."""
        events: list[Event] = []
        for _ in range(count):
            self.block()
            events.extend(self.events)
        return events

    def do(self, *pairs: tuple[KeyPair, Action], **context: Any) -> tuple[str, ...]:
        """One block with these actions, at most one of each sender; returns the receipts' codes."""
        signed = [self.transaction(sender, action) for sender, action in pairs]
        execution = self.block(*signed, **context)
        return tuple(receipt.code for receipt in execution.receipts)

    def free(self, sender: KeyPair, action: Action) -> CheckedTransaction:
        """A transaction without a fee."""
        return self.transaction(sender, action, fee=Amount(0))

    def last_id(self, sender: KeyPair, action: Action) -> Hash:
        """Submit `action` alone in a block that must accept it; returns its id."""
        transaction = self.transaction(sender, action)
        (receipt,) = self.block(transaction).receipts
        assert receipt.code == "ok", receipt
        return transaction.id

    @property
    def supply(self) -> Supply:
        return State(self.state).require(SUPPLY)

    @property
    def chain(self) -> ChainState:
        return State(self.state).require(CHAIN)

    @property
    def escrow(self) -> int:
        """What jobs, tasks, studies, checks, callers of agents and owners of files have prepaid."""
        return self.supply.held_by(
            JOBS, TASKS, STORAGE_ESCROW, CHECKS, DEPOSITS, STUDIES, TRAININGS
        )

    @property
    def bonds(self) -> int:
        """What workers, storage providers, rounds, offers of test rows and agents hold."""
        return self.supply.held_by(OFFERS, PROVIDERS, ROUNDS, ROW_OFFERS, AGENTS)

    @property
    def pledges(self) -> int:
        """What validators have locked."""
        return self.supply.held_by(PLEDGES)

    def balance(self, address: Address) -> int:
        return read_account(self.state, address).balance

    def found(self, kind: type) -> list[Any]:
        """Events of that kind in the last block."""
        return [event for event in self.events if isinstance(event, kind)]

    def fund(self, *keys: KeyPair) -> None:
        """Give each of them 100 AIOS."""
        for each in keys:
            self.last_id(ALICE, Transfer(each.address, Amount(100 * AIOS)))

    def register_workers(self) -> None:
        offer = RegisterWorker(
            VALIDATORS[0].address, 2, (JobKind.TRAIN, JobKind.EVALUATE), WORKER_BOND
        )
        codes = self.do(*((worker, offer) for worker in WORKERS))
        assert set(codes) == {"ok"}

    def round(self, task: Hash, number: int = 0) -> LearningRound:
        learning_round = read_round(self.state, task, number)
        assert learning_round is not None
        return learning_round

    def commit(self, task: Hash, number: int, update: Update) -> CommitUpdate:
        base = self.round(task, number).base
        worker = update.worker.address
        commitment = update_commitment(
            self.chain_id, task, number, worker, base, update.cid, update.salt
        )
        return CommitUpdate(task, number, commitment)

    def say(self, action: Action, *seats: int) -> tuple[str, ...]:
        """One block with a free transaction of each of these validators."""
        transactions = [self.free(VALIDATORS[seat], action) for seat in seats]
        return tuple(receipt.code for receipt in self.block(*transactions).receipts)

    def seal(self, seat: int, action: AttestRound) -> CheckedTransaction:
        """The free transaction with which a validator seals its result."""
        where = (action.task, action.round, VALIDATORS[seat].address)
        seal = result_seal(self.chain_id, *where, action.result, action.salt)
        return self.free(VALIDATORS[seat], SealResult(action.task, action.round, seal))

    def train(
        self, task: Hash, number: int, updates: Sequence[Update], verdicts: Sequence[Verdict] = ()
    ) -> None:
        """All commit and reveal, and the panel inspects the updates. The round is then in SEAL, if
        enough updates are accepted."""
        self.do(*((u.worker, self.commit(task, number, u)) for u in updates))
        self.do(*((u.worker, reveal(task, number, u)) for u in updates))
        self.say(inspect(task, number, verdicts or (Verdict.ACCEPTED,) * len(updates)), 0, 1, 2)
        self.block()

    def open_attest(self, task: Hash, number: int = 0, found: RoundResult | None = None) -> None:
        """Validators 0 to 2 seal a result, which opens ATTEST."""
        self.block(*(self.seal(seat, attest(task, number, found)) for seat in range(3)))

    def settle(self, task: Hash, number: int = 0, found: RoundResult | None = None) -> None:
        """Seal and attest a result."""
        self.open_attest(task, number, found)
        self.say(attest(task, number, found), 0, 1, 2)


def make_task(**changes: Any) -> SubmitTask:
    """Three rounds of three workers, with short windows."""
    task = SubmitTask(
        model=ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU),
        base=cid("base"),
        plan=TrainingPlan(epochs=1, batch=16, learning_rate=10**8),
        aggregation=Aggregation(AggregationRule.MEAN),
        test_shard=cid("shard"),
        test_rows=TEST_ROWS,
        update_limit=1 << 26,
        rounds=3,
        seats=3,
        updates_min=2,
        commit_blocks=5,
        reveal_blocks=4,
        attest_blocks=6,
        budget=Amount(90 * AIOS),
        bond=Amount(AIOS),
    )
    return replace(task, **changes)


def reveal(task: Hash, number: int, update: Update) -> RevealUpdate:
    return RevealUpdate(task, number, update.cid, update.salt)


def inspect(
    task: Hash, number: int = 0, verdicts: Sequence[Verdict] = (Verdict.ACCEPTED,) * 3
) -> InspectUpdates:
    return InspectUpdates(task, number, tuple(verdicts))


def result(aggregate: str = "aggregate", impacts: Sequence[int] = (10, 10, 10)) -> RoundResult:
    """A panel's result. The whole budget is paid if the impacts add up to 30."""
    reasons = tuple(Reason.EARNED if impact > 0 else Reason.NO_GAIN for impact in impacts)
    return RoundResult(cid(aggregate), SCORE, tuple(impacts), 30, reasons)


def attest(task: Hash, number: int = 0, found: RoundResult | None = None) -> AttestRound:
    return AttestRound(task, number, found or result(), ZERO_HASH)


def list_tasks(reader: StateReader) -> tuple[LearningTask, ...]:
    """Open tasks by their next deadline, then recently finished ones, the oldest first."""
    state = State(reader)
    index = state.require(TASK_INDEX)
    ids = [*(due.id for due in index.open), *index.recent]
    return tuple(state.require(TASKS, id) for id in ids)
