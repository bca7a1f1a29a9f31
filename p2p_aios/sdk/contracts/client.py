"""Deploys and calls contracts.

    token = await deploy_contract(client, key, build_contract("token"), 1000)
    await token.call(key, "transfer", bob, 10)
    assert await token.view("balance_of", bob) == 10

Each transaction is simulated first. This finds its gas, and refuses for nothing what would fail. A
client that was opened with `checked` simulates on its own machine, on proven records.
"""

from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, Final

import trio

from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Trait, require
from p2p_aios.ledger.contracts import queries
from p2p_aios.ledger.contracts.queries import NOBODY, CallOutcome, SimulateCall, SimulateDeploy
from p2p_aios.ledger.contracts.records import NAME, ContractRecord
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.contracts.abi import Abi, AbiFields, AbiMethod, decode_fields, read_abi
from p2p_aios.sdk.transactions import explain_failure
from p2p_aios.types.contracts import (
    ALLOW_MODEL,
    ALLOW_TASK,
    GAS_MAX,
    GAS_PER_BYTE,
    INIT,
    POLICIES_MAX,
    POLICY_GAS,
    CallContract,
    ContractEmitted,
    ContractReturned,
    DeployContract,
    Policies,
    Preload,
    contract_address,
    weight_of_gas,
)
from p2p_aios.types.event import Event
from p2p_aios.types.history import HistoryPlace
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import Address, Amount, Hash, Height
from p2p_aios.vm import loading
from p2p_aios.vm.program import LOAD_GAS_MAX

SPARE_PERCENT: Final = 25
"""Gas beyond the estimate, because the state can change before the transaction runs."""
INDEX_WAIT_S: Final = 5.0
"""Longest wait for the histories of a node, which follow its chain a moment later."""
ENVELOPE_BYTES: Final = 512
"""More than a deployment has besides its code and arguments."""


@dataclass(frozen=True, slots=True)
class ContractEvent:
    contract: Address
    name: str
    values: dict[str, Any] | None
    """None if its ABI does not describe it."""
    types: AbiFields
    data: bytes
    height: Height | None = None
    transaction: Hash | None = None
    """None in a simulation."""


@dataclass(frozen=True, slots=True)
class CallResult:
    output: Any
    """None, one value, or a dict of several."""
    events: tuple[ContractEvent, ...]
    gas_used: int
    status: TransactionStatus | None
    """None in a simulation."""


@dataclass(frozen=True, slots=True)
class Contract:
    """A contract on a chain. Methods that run it raise Invalid: `method_missing`,
    `arguments_wrong`, and the cause of a failure, such as `contract_refused`."""

    client: Client
    record: ContractRecord
    wasm: bytes
    abi: Abi

    @property
    def address(self) -> Address:
        return self.record.address

    async def view(
        self, method: str, *arguments: Any, caller: Address = NOBODY, height: Height | None = None
    ) -> Any:
        """The output of a method, without a transaction. What it changes is not kept."""
        return (await self.simulate(method, *arguments, caller=caller, height=height)).output

    async def simulate(
        self,
        method: str,
        *arguments: Any,
        caller: Address = NOBODY,
        value: int = 0,
        height: Height | None = None,
    ) -> CallResult:
        """What a call would do after the block at `height`."""
        _, outcome = await self._simulate(method, arguments, caller, value, height)
        output = self.abi.method(method).decode(outcome.output)
        return CallResult(output, await self._emitted(outcome.events), outcome.gas_used, None)

    async def prepare(
        self, caller: Address, method: str, *arguments: Any, value: int = 0, gas: int | None = None
    ) -> CallContract:
        """The action of a call. With `gas`, it is made also if the call would fail now."""
        data, outcome = await self._simulate(method, arguments, caller, value, None, gas is None)
        gas = with_spare(outcome.gas_used) if gas is None else gas
        return CallContract(self.address, method, data, Amount(value), gas, outcome.preloads)

    async def call(
        self,
        key: KeyPair,
        method: str,
        *arguments: Any,
        value: int = 0,
        gas: int | None = None,
        fee: Amount | None = None,
        timeout_s: float = 30,
    ) -> CallResult:
        """Send a call, and wait until it is final. Raises also as `Client.send_and_wait`."""
        action = await self.prepare(key.address, method, *arguments, value=value, gas=gas)
        return await self.result(
            await self.client.send_and_wait(key, action, fee=fee, timeout_s=timeout_s)
        )

    async def result(self, status: TransactionStatus) -> CallResult:
        """Of a call that was successful."""
        events = require(status.receipt, "a final transaction has a receipt").events
        returned = next(event for event in events if isinstance(event, ContractReturned))
        output = self.abi.method(returned.method).decode(returned.output)
        emitted = await self._emitted(events, status.height, status.id)
        return CallResult(output, emitted, returned.gas_used, status)

    async def events(
        self, name: str | None = None, limit: int = 100, first: int = 0
    ) -> list[ContractEvent]:
        """Its latest events, the oldest first. Each can be proven, but not that none is missing.

        first: the earliest height. Raises as `Client.history`.
        """
        latest = (await self.client.block()).header.height
        with trio.move_on_after(INDEX_WAIT_S):
            while (await self.client.history(self.address, limit=1)).last < latest:
                await trio.sleep(INDEX_WAIT_S / 50)
        found: list[ContractEvent] = []
        before: HistoryPlace | None = None
        while len(found) < limit:
            page = (await self.client.history(self.address, before)).entries
            entries = [entry for entry in page if entry.place.height >= first]
            if not entries:
                break
            before = entries[-1].place
            for id in filter(None, (entry.transaction for entry in entries)):
                if len(found) < limit:
                    status = await self.client.transaction(id)
                    events = status.receipt.events if status.receipt else ()
                    found += reversed(
                        await self._emitted(self._own(events, name), status.height, id)
                    )
        return found[:limit][::-1]

    @asynccontextmanager
    async def follow(self, name: str | None = None) -> AsyncIterator[AsyncIterator[ContractEvent]]:
        """Each new event, when its block is final. Never proven."""
        kinds, subject = [ContractEmitted.__name__], format_address(self.address)
        async with self.client.subscribe_events(kinds, subject) as notices:
            events = (
                event
                async for notice in notices
                for event in await self._emitted(
                    self._own([notice.event], name), notice.height, notice.transaction
                )
            )
            try:
                yield events
            finally:
                await events.aclose()

    async def _simulate(
        self,
        method: str,
        arguments: Sequence[Any],
        caller: Address,
        value: int,
        height: Height | None,
        must_succeed: bool = True,
    ) -> tuple[bytes, CallOutcome]:
        data = self.abi.method(method).encode(arguments)
        asked = SimulateCall(self.address, method, data, caller, Amount(value))
        outcome = await self.client.read(queries.simulate_call, asked, height)
        if outcome.failure is not None and must_succeed:
            raise explain_failure(outcome.failure)
        return data, outcome

    async def _emitted(
        self, events: Iterable[Event], height: Height | None = None, id: Hash | None = None
    ) -> tuple[ContractEvent, ...]:
        """Each by the ABI of the contract that has emitted it."""
        abis, found = {self.address: self.abi}, []
        for event in events:
            if isinstance(event, ContractEmitted):
                if event.contract not in abis:
                    abis[event.contract] = (await open_contract(self.client, event.contract)).abi
                types = abis[event.contract].events.get(event.name)
                values = None if types is None else decode_fields(types, event.data)
                told = (event.contract, event.name, values, types or {}, event.data)
                found.append(ContractEvent(*told, height, id))
        return tuple(found)

    def _own(self, events: Iterable[Event], name: str | None) -> list[Event]:
        own = (e for e in events if isinstance(e, ContractEmitted) and e.contract == self.address)
        return [event for event in own if name in (None, event.name)]


async def open_contract(client: Client, which: Address | int) -> Contract:
    """The contract with this address or number. Raises Invalid(`unknown_contract`)."""
    if isinstance(which, int):
        listed = await client.read(queries.list_contracts, queries.ListContracts(which + 1, 1))
        if not listed or listed[0].number != which:
            why = f"no contract number {which} in the final state"
            raise Invalid("unknown_contract", why, Trait.ABSENT)
        which = listed[0].address
    record = await client.read(queries.get_contract, queries.GetContract(which))
    code = await client.read(queries.get_code, queries.GetContractCode(record.code))
    return Contract(client, record, code.wasm, read_abi(code.wasm))


def init_method(wasm: bytes) -> AbiMethod:
    """What a deployment takes. Raises Invalid as `vm.loading.check`."""
    if INIT not in loading.check(wasm).methods:
        return AbiMethod(INIT, {}, {})
    return read_abi(wasm).method(INIT)


async def prepare_deployment(
    client: Client,
    deployer: Address,
    wasm: bytes,
    *arguments: Any,
    value: int = 0,
    gas: int | None = None,
) -> DeployContract:
    """Raises Invalid: as `vm.loading.check`, `require_newest` and `Contract.prepare`."""
    data = init_method(wasm).encode(arguments)
    await require_newest(client, "a contract", NAME)
    asked = SimulateDeploy(wasm, data, deployer, Amount(value))
    outcome = await client.read(queries.simulate_deploy, asked)
    if outcome.failure is not None and gas is None:
        raise explain_failure(outcome.failure)
    if gas is None:
        room = (
            (await client.params()).transaction_bytes_max - len(wasm) - len(data) - ENVELOPE_BYTES
        )
        gas = max(outcome.gas_used, min(with_spare(outcome.gas_used), room * GAS_PER_BYTE))
    return DeployContract(wasm, data, Amount(value), gas, outcome.preloads)


async def deploy_contract(
    client: Client,
    key: KeyPair,
    wasm: bytes,
    *arguments: Any,
    value: int = 0,
    gas: int | None = None,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> Contract:
    """arguments: of `init`. Raises as `prepare_deployment` and `Client.send_and_wait`."""
    action = await prepare_deployment(client, key.address, wasm, *arguments, value=value, gas=gas)
    status = await client.send_and_wait(key, action, fee=fee, timeout_s=timeout_s)
    return await open_contract(client, contract_address(status.id))


async def name_policies(client: Client, contracts: Sequence[Address], gas: int = 0) -> Policies:
    """The value for `SubmitTask.policies`.

    gas: for all together. Default: POLICY_GAS for each. Raises Invalid: `unknown_contract`,
    `method_missing`, `task_malformed`, and as `require_newest`.
    """
    if not 0 < len(contracts) <= POLICIES_MAX:
        raise Invalid("task_malformed", f"a task can name 1 to {POLICIES_MAX} policies")
    await require_newest(client, "a task with policies", NAME)
    opened = [await open_contract(client, address) for address in dict.fromkeys(contracts)]
    for contract in opened:
        if not {ALLOW_TASK, ALLOW_MODEL} & {*loading.check(contract.wasm).methods}:
            why = f"{format_address(contract.address)} is no policy: it has neither `{ALLOW_TASK}`"
            raise Invalid("method_missing", f"{why} nor `{ALLOW_MODEL}`")
    preloads = map(_preload_of, opened)
    addresses = tuple(contract.address for contract in opened)
    return Policies(addresses, gas or POLICY_GAS * len(addresses), tuple(dict.fromkeys(preloads)))


def _preload_of(contract: Contract) -> Preload:
    """At today's price, which may be higher than the one in its record."""
    gas, full_gas = contract.record.load_gas, loading.check(contract.wasm).full_load_gas
    if full_gas > gas:
        gas = min(full_gas, LOAD_GAS_MAX)
    return Preload(contract.record.code, weight_of_gas(gas))


def with_spare(gas_used: int) -> int:
    return min(GAS_MAX, gas_used * (100 + SPARE_PERCENT) // 100)
