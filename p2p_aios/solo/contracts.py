"""A chain for the tests of a contract. It runs the code of a real node, and needs no `await`.

Each transaction gets a block of its own. Nothing is really trained or audited: the only validator
attests the figures that the test asks for.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from typing import Any, Final, TypeVar, cast

import trio
from trio.lowlevel import TrioToken

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, require
from p2p_aios.ledger.fairness.queries import GetStandard, get_standard
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.learning.queries import GetTask, get_task
from p2p_aios.ledger.money.queries import GetAccount, get_account
from p2p_aios.ledger.query import Query
from p2p_aios.node.genesis import ValidatorKeys, make_genesis, params_of
from p2p_aios.params import Params
from p2p_aios.sdk import Client
from p2p_aios.sdk.contracts import CallResult, Contract, deploy_contract, name_policies
from p2p_aios.sdk.contracts.project import build_template
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.solo.rounds import play_round
from p2p_aios.types.action import Action
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.datasets import (
    DatasetRegistered,
    DataUse,
    Purpose,
    RegisterDataset,
    Use,
    UseTerms,
)
from p2p_aios.types.event import Event
from p2p_aios.types.fairness import FairnessTerms, GroupTally, SensitiveColumn
from p2p_aios.types.learning import (
    METRIC_ONE,
    Metric,
    NamedContributor,
    Reason,
    RoundResult,
    Score,
    SubmitTask,
)
from p2p_aios.types.masking import Masking
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, Objective, TrainingPlan
from p2p_aios.types.privacy import Guarantee, least_noise
from p2p_aios.types.protection import NO_PROTECTION, Protection
from p2p_aios.types.standards import (
    FairnessFinding,
    GateLimits,
    OrderAudit,
    PublishStandard,
    ReportAudit,
    SealAudit,
    StandardPublished,
)
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import AIOS, FIXED_ONE, ZERO_HASH, Address, Amount, Hash, Height

P = TypeVar("P")
V = TypeVar("V")
E = TypeVar("E", bound=Event)
BALANCE: Final = Amount(1_000_000 * AIOS)
GROUP_ROWS: Final = 30_000
"""So many that the upper bound of a gap is less than 0.01 above it."""
_WEIGHTS: Final = cid_of(b"weights")
_TASK: Final = SubmitTask(
    model=ModelSpec(ModelKind.MLP, (2, 2), Activation.RELU),
    base=_WEIGHTS,
    plan=TrainingPlan(epochs=1, batch=16, learning_rate=10**8),
    aggregation=Aggregation(AggregationRule.MEAN),
    test_shard=cid_of(b"test rows"),
    test_rows=1000,
    update_limit=1 << 26,
    rounds=1,
    seats=1,
    updates_min=1,
    commit_blocks=1000,
    reveal_blocks=100,
    attest_blocks=100,
    budget=Amount(AIOS),
    bond=Amount(AIOS),
    features=cid_of(b"features"),
)


@dataclass(frozen=True, slots=True)
class _Runner:
    """Calls into the thread of the node."""

    loop: TrioToken

    def __call__(self, function: Callable[..., Awaitable[V]], *arguments: Any) -> V:
        try:
            return trio.from_thread.run(function, *arguments, trio_token=self.loop)
        except AiosError as fault:
            raise fault.again() from None  # the report of a test shows only the test


class _SoloClient:
    """As much of a `Client` as the SDK needs for contracts."""

    trusted = None

    def __init__(self, solo: Solo) -> None:
        self._solo = solo

    async def read(self, query: Query[P, V], asked: P, height: Height | None = None) -> V:
        found = await self._solo.read(query, asked, height)
        return query.require(found, asked)

    async def params(self) -> Params:
        return self._solo.chain.params

    async def send_and_wait(self, key: KeyPair, action: Action, **_: Any) -> TransactionStatus:
        (id,) = await self._solo.act((key, action))
        return require(await self._solo.transaction(id), "the node knows what it was sent")


@dataclass(frozen=True, slots=True)
class LocalContract:
    """As `Contract`. Alice signs, unless a call names another key."""

    contract: Contract
    key: KeyPair
    _run: _Runner

    @property
    def address(self) -> Address:
        return self.contract.address

    def call(
        self,
        method: str,
        *arguments: Any,
        key: KeyPair | None = None,
        value: int = 0,
        gas: int | None = None,
    ) -> CallResult:
        call = partial(self.contract.call, value=value, gas=gas)
        return self._run(call, key or self.key, method, *arguments)

    def view(self, method: str, *arguments: Any, key: KeyPair | None = None) -> Any:
        view = partial(self.contract.view, caller=(key or self.key).address)
        return self._run(view, method, *arguments)


class ContractChain:
    """Alice, Bob and Carol have a million AIOS each. Figures are in millionths."""

    template = staticmethod(build_template)

    def __init__(self, solo: Solo, run: _Runner) -> None:
        self.run = run
        self.alice, self.bob, self.carol = map(_key, ("alice", "bob", "carol"))
        self.solo, self._client = solo, cast(Client, _SoloClient(solo))
        self._worker: KeyPair | None = None
        self._salts = count()

    @property
    def height(self) -> int:
        return self.solo.chain.tip.height

    def deploy(
        self, code: bytes, *arguments: Any, key: KeyPair | None = None, value: int = 0
    ) -> LocalContract:
        deploy = partial(deploy_contract, self._client, key or self.alice, value=value)
        return LocalContract(self.run(deploy, code, *arguments), self.alice, self.run)

    def balance(self, account: KeyPair | LocalContract | Address) -> int:
        address = account if isinstance(account, bytes) else account.address
        return self.run(lambda: self._client.read(get_account, GetAccount(address))).balance

    def advance(self, blocks: int) -> None:
        for _ in range(blocks):
            self.run(self.solo.finalize)

    def send(self, action: Action, key: KeyPair | None = None) -> TransactionStatus:
        """Any action. Raises Invalid if it fails."""
        return self.run(self._client.send_and_wait, key or self.alice, action)

    def register_dataset(self, *terms: Use) -> Hash:
        content = sha256(b"%d" % next(self._salts))
        action = RegisterDataset(content, None, (), b"{}", UseTerms(tuple(sorted(terms))))
        return self._event(action, DatasetRegistered).dataset

    def submit_task(
        self,
        *,
        datasets: Sequence[Hash] = (),
        policies: Sequence[LocalContract] = (),
        parent: int | None = None,
        guarantee: Guarantee | None = None,
        is_masked: bool = False,
        key: KeyPair | None = None,
    ) -> Hash:
        """A task of one round. It waits for `finish_task`, for up to 1,000 blocks.

        A masked task finds no contributors here, so it cannot be finished.
        """
        if self._worker is None:
            self._worker, bond = _key("worker"), self.solo.chain.params.worker_bond_min
            offer = RegisterWorker(self.solo.key.address, 8, (JobKind.TRAIN,), bond)
            self.send(replace(offer, protection=NO_PROTECTION), self._worker)
        addresses = [policy.address for policy in policies]
        named = self.run(name_policies, self._client, addresses) if policies else None
        data = DataUse(tuple(sorted(datasets)), Purpose.HEALTH_RESEARCH) if datasets else None
        task = replace(_TASK, data=data, parent=parent, policies=named)
        if guarantee is not None:
            protection = Protection(FIXED_ONE, least_noise(guarantee, passes=1))
            task = replace(task, protection=protection, guarantee=guarantee)
        if is_masked:
            members = sorted(each.address for each in (self.alice, self.bob, self.carol))
            group = tuple(NamedContributor(address, rows=1000) for address in members)
            task = replace(task, seats=3, contributors=group, masking=Masking(1, 3, 1))
        return self.send(task, key).id

    def finish_task(self, task: Hash, **metrics: int) -> int:
        """Settle its round with such metrics as `accuracy=900_000`. Returns the model's number."""
        if not all(isinstance(value, int) for value in metrics.values()):
            raise TypeError("metrics are whole numbers of millionths, such as 900_000 for 0.9")
        figures = tuple(Metric(name, value) for name, value in metrics.items())
        correct = metrics.get("accuracy", 0) * _TASK.test_rows // METRIC_ONE
        score = Score(1, correct, _TASK.test_rows)
        result = RoundResult(_WEIGHTS, score, (1,), 1, (Reason.EARNED,), figures)
        self.run(play_round, self.solo, task, 0, [_key("worker")], cid_of(b"update"), result)
        view = self.run(lambda: self._client.read(get_task, GetTask(task)))
        return require(view.record, "a settled round leaves a model")

    def publish_standard(self, parity_gap: int, groups: int = 2) -> int:
        """A standard with this limit. Returns its number."""
        terms = FairnessTerms((SensitiveColumn("group", tuple(map(str, range(groups)))),), "yes")
        rows = (cid_of(b"audit rows"), groups * GROUP_ROWS, 1 << 20)
        limits = GateLimits(parity_difference=parity_gap)
        action = PublishStandard("standard", *rows, Objective.CLASSIFICATION, terms, 30, limits)
        return self._event(action, StandardPublished).number

    def audit(self, model: int, standard: int, parity_gap: int) -> None:
        """Settle an audit that finds this gap."""
        id, validator = self.send(OrderAudit(model, standard)).id, self.solo.key
        gap = parity_gap * GROUP_ROWS // METRIC_ONE
        spec = self.run(lambda: self._client.read(get_standard, GetStandard(standard))).spec
        least = (GROUP_ROWS - gap) // 2
        selections = (least + gap, *(least for _ in spec.terms.columns[0].values[1:]))
        groups = (GroupTally(GROUP_ROWS, rows, rows, rows, 0, 0) for rows in selections)
        finding = FairnessFinding((*groups, GroupTally(0, 0, 0, 0, 0, 0)))
        seal = answer_seal(self.solo.chain_id, id, validator.address, finding, ZERO_HASH)
        self.send(SealAudit(id, seal), validator)
        self.send(ReportAudit(id, finding, ZERO_HASH), validator)

    def _event(self, action: Action, kind: type[E]) -> E:
        receipt = require(self.send(action).receipt, "a final transaction has a receipt")
        return next(event for event in receipt.events if isinstance(event, kind))


@contextmanager
def open_contract_chain() -> Iterator[ContractChain]:
    """A new chain, whose node runs in a thread. Its keys are the same each time."""
    founder = ValidatorKeys(_key("owner"), _key("validator"), _key("peer"))
    balances = {_key(name).address: BALANCE for name in ("alice", "bob", "carol", "worker")}
    genesis = make_genesis("contract-tests", params_of("fast"), (founder,), balances)
    started: Future[tuple[Solo, TrioToken, trio.Event]] = Future()

    async def serve() -> None:
        async with open_solo(genesis, founder.validator, Solo) as solo:
            stop = trio.Event()
            started.set_result((solo, trio.lowlevel.current_trio_token(), stop))
            await stop.wait()

    with ThreadPoolExecutor(1) as thread:
        serving: Future[Any] = thread.submit(trio.run, serve)
        wait((started, serving), return_when=FIRST_COMPLETED)
        solo, token, stop = (started if started.done() else serving).result()
        try:
            yield ContractChain(solo, _Runner(token))
        finally:
            token.run_sync_soon(stop.set)


def _key(name: str) -> KeyPair:
    return KeyPair.from_secret(sha256(f"aios/contract-tests/{name}".encode()))
