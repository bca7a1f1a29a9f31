"""Contracts in the text format of WebAssembly, on the chain in a dictionary."""

from dataclasses import replace

from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.contracts.queries import SimulateCall, simulate_call
from p2p_aios.types.contracts import (
    CallContract,
    DeployContract,
    Preload,
    contract_address,
    weight_of_gas,
)
from p2p_aios.vm.program import read_program
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.world import ALICE, PARAMS, World

GAS = 5_000_000


def new_world(params=PARAMS):
    return World(params, chapters=FIRST_EDITIONS)


def host(name, *arguments):
    """A call of the host. A number with `L` has 64 bits, and other text is an expression."""

    def operand(value):
        if isinstance(value, int):
            return f"(i32.const {value})"
        return f"(i64.const {value[:-1]})" if value.endswith("L") else value

    return f"(call ${name} {' '.join(map(operand, arguments))})"


def data(at, content):
    escaped = "".join(f"\\{byte:02x}" for byte in content)
    return f'(data (i32.const {at}) "{escaped}")'


READ_INPUT = f"(drop {host('input', 0, 4096)})"
COUNTER = module(
    f"(drop {host('storage_read', 0, 0, 0, 4)})"
    "(i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (i32.const 1)))"
    + host("storage_write", 0, 0, 0, 4)
    + host("output", 0, 4)
)


def preload(wasm):
    return Preload(sha256(wasm), weight_of_gas(read_program(wasm).load_gas))


def deployment(wasm, **changes):
    return replace(DeployContract(wasm, b"", 0, GAS, (preload(wasm),)), **changes)


def call_of(address, wasm, **changes):
    return replace(CallContract(address, "run", b"", 0, GAS, (preload(wasm),)), **changes)


def receipt_of(world, action, sender=ALICE):
    fee = world.rulebook.fee_min(world.params, 40_000, action)
    (receipt,) = world.block(world.transaction(sender, action, fee=fee)).receipts
    return receipt


class Deployed:
    def __init__(self, world, wasm, **changes):
        self.world, self.wasm = world, wasm
        receipt = receipt_of(world, deployment(wasm, **changes))
        assert receipt.code == "ok", receipt
        self.address = contract_address(receipt.transaction)

    def simulate(self, method="run", arguments=b"", value=0):
        asked = SimulateCall(self.address, method, arguments, ALICE.address, value)
        return simulate_call.answer(self.world.state, self.world.params, asked)

    def call(self, method="run", arguments=b"", value=0, gas=None):
        """The receipt. With all gas, it must be what the simulation has said."""
        outcome = self.simulate(method, arguments, value)
        given = 20_000_000 if gas is None else gas
        action = CallContract(self.address, method, arguments, value, given, outcome.preloads)
        receipt = receipt_of(self.world, action)
        if gas is None and outcome.failure is not None:
            assert receipt.events == (outcome.failure,)
        elif gas is None:
            *events, returned = receipt.events
            assert (*events, returned.gas_used) == (*outcome.events, outcome.gas_used)
        return receipt

    def output(self, arguments=b"", value=0):
        receipt = self.call("run", arguments, value)
        assert receipt.code == "ok", receipt
        return receipt.events[-1].output
