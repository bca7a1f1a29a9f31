"""The calls of one transaction: their gas, their nesting, and how they fail.

Two rules make contracts easy to reason about. A contract that is running cannot be called again, so
nobody sees it in the middle of a change. And a failure cannot be caught, so all calls of a
transaction take effect, or none.
"""

from collections.abc import Iterable
from copy import copy
from dataclasses import replace
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.contracts.context import CallContext
from p2p_aios.ledger.contracts.host import ContractHost
from p2p_aios.ledger.contracts.records import (
    CONTRACT_CODES,
    CONTRACT_NUMBERS,
    CONTRACTS,
    NAME,
    ContractCode,
    ContractPointer,
    ContractRecord,
    count_contracts,
)
from p2p_aios.ledger.environment import Environment, Reported
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.params import Params
from p2p_aios.types.contracts import (
    CALL_DEPTH_MAX,
    CAUSES,
    GAS_MAX,
    GAS_PER_BYTE,
    INIT,
    LOAD_BYTES_MAX,
    PRELOADS_MAX,
    ContractFailed,
    ContractFrame,
    Preload,
    weight_of_gas,
)
from p2p_aios.units import Address, Hash, Height
from p2p_aios.vm import loading
from p2p_aios.vm.program import LOAD_GAS_MAX, MeteredProgram, check_gas, check_load
from p2p_aios.vm.traps import Meter, Trapped

DEPLOY_GAS: Final = 400_000


class CallStack:
    """Runs contracts on a state. If one fails, the caller must undo the changes of all."""

    def __init__(self, context: CallContext, preloads: Iterable[Preload] | None) -> None:
        """preloads: None in a simulation, which finds out which ones are needed."""
        self.context = context
        self._state, self._meter = context.state, context.meter
        self._loaded: dict[Hash, int] = {}
        """By code: the weight that preloads have paid."""
        self._is_simulated = preloads is None
        self._paid = {preload.code: preload.weight * GAS_PER_BYTE for preload in preloads or ()}
        self._frames: list[ContractFrame] = []

    @property
    def preloads(self) -> tuple[Preload, ...]:
        """Those that a simulation has needed so far."""
        return tuple(Preload(code, weight) for code, weight in self._loaded.items())

    def call(
        self,
        caller: Address,
        contract: Address,
        method: str,
        arguments: bytes,
        value: int,
        instead: Iterable[str] = (),
    ) -> bytes:
        """Returns the output of the method. Raises Trapped.

        instead: a contract with one of these methods need not have `method`. Then nothing runs.
        """
        is_running = any(frame.contract == contract for frame in self._frames)
        self._frames.append(ContractFrame(contract, method))
        if is_running:
            raise Trapped("reentrancy")
        if len(self._frames) > CALL_DEPTH_MAX:
            raise Trapped("calls_too_deep")
        compiled = self._load(contract)
        methods, output = compiled.program.methods, b""
        if method in methods and method != INIT:
            output = self._run(compiled, caller, arguments, value)
        elif not any(other in methods for other in instead):
            raise Trapped("method_missing")
        self._frames.pop()
        return output

    def deploy(
        self, deployer: Address, address: Address, wasm: bytes, arguments: bytes, value: int
    ) -> ContractRecord:
        """Raises Trapped, and Invalid as `loading.check`."""
        state, code = self._state, sha256(wasm)
        self._frames.append(ContractFrame(address, INIT))
        self._meter.charge(DEPLOY_GAS)
        self._pay_load(code, check_gas(wasm))
        load_gas = self._price(loading.check(wasm))
        check_load(load_gas)
        number = count_contracts(state) + 1
        record = ContractRecord(address, number, deployer, self.context.height, code, load_gas)
        state.put(CONTRACTS, address, record)
        state.put(CONTRACT_CODES, code, ContractCode(wasm))
        for key in (b"", number_key(number)):
            state.put(CONTRACT_NUMBERS, key, ContractPointer(address))
        compiled = self._load(address)
        if INIT in compiled.program.methods:
            self._run(compiled, deployer, arguments, value)
        elif arguments or value:
            raise Trapped("value_unread" if value else "method_missing")
        self._frames.pop()
        return record

    def _load(self, contract: Address) -> "loading.Compiled":
        """Pay for the code of a contract, and compile it if this process has not done so."""
        record = self._state.get(CONTRACTS, contract)
        if record is None:
            raise Trapped("unknown_contract")

        def read() -> bytes:
            return self._state.require(CONTRACT_CODES, record.code).wasm

        # The recorded price may be an earlier one, but it pays for finding today's.
        self._pay_load(record.code, record.load_gas)
        price = self._price(loading.check_stored(record.code, read))
        if price > record.load_gas:
            # With a price that no transaction can pay, the contract's coins would be lost.
            self._pay_load(record.code, min(price, LOAD_GAS_MAX))
        return loading.load(record.code, read)

    def _price(self, program: MeteredProgram) -> int:
        """The gas to load a program. Most have no surcharge, and need not read the version."""
        if program.surcharge and active_version(self._state, NAME) != 1:
            return program.full_load_gas
        return program.load_gas

    def failure(self, trapped: Trapped) -> ContractFailed:
        return ContractFailed(tuple(self._frames), trapped.cause, trapped.message)

    def refusal(self, trapped: Trapped) -> Invalid:
        """The error of a rule. Its receipt names the calls and the cause."""
        refusal = Reported(trapped.cause, CAUSES[trapped.cause])
        return refusal.showing(self.failure(trapped)) if self._frames else refusal

    def read_only(self) -> "CallStack":
        """For calls that must not change anything. They share gas, code and frames with this."""
        reading = copy(self)
        reading.context = replace(self.context, is_read_only=True)
        return reading

    def _run(
        self, compiled: "loading.Compiled", caller: Address, arguments: bytes, value: int
    ) -> bytes:
        frame = self._frames[-1]
        self._meter.charge(compiled.program.start_gas)
        self.context.pay(caller, frame.contract, value)
        instance = compiled.instance(self._meter)
        host = ContractHost(
            self.context, self.call, instance, frame.contract, caller, arguments, value
        )
        instance.run(frame.method, host)
        # Coins that a method has not looked at would be lost for good.
        if value and not host.has_read_value:
            raise Trapped("value_unread")
        return host.result

    def _pay_load(self, code: Hash, gas: int) -> None:
        """Each transaction pays as if nothing were compiled: gas must not depend on a cache."""
        weight = weight_of_gas(gas)
        if self._is_simulated:
            wanted = self._loaded | {code: max(weight, self._loaded.get(code, 0))}
            if len(wanted) <= PRELOADS_MAX and sum(wanted.values()) <= LOAD_BYTES_MAX:
                self._loaded.update(wanted)
                return
        paid = self._paid.get(code, 0)
        if gas > paid:
            self._meter.charge(gas - paid)
            self._paid[code] = gas


def open_stack(env: Environment, gas: int, preloads: Iterable[Preload]) -> CallStack:
    """For the current transaction."""
    context = CallContext(env.state, env.context.params, env.context.height, Meter(gas))
    return CallStack(context, preloads)


def open_simulation(state: State, params: Params) -> CallStack:
    """As for the first transaction of the next block, with all the gas that one can have."""
    height = Height(state.require(CHAIN).height + 1)
    return CallStack(CallContext(state, params, height, Meter(GAS_MAX)), None)
