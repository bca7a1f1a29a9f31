"""Calls of the token beside plain transfers, and full blocks of the worst contracts.

Calls and transfers are measured as in `execute`, from signed bytes to data on disk. The other
figures are the time to execute a block and to update the trie: for each shape in `worst_contracts`
the median of several blocks, and of these the largest. It needs the extra `contracts`.
"""

import random
import re
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import count, repeat
from pathlib import Path
from statistics import median
from struct import pack
from typing import Final

import trio

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import invariant
from p2p_aios.ledger.contracts import running
from p2p_aios.ledger.contracts.queries import SimulateCall, simulate_call
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.sdk.contracts.abi import read_abi
from p2p_aios.sdk.contracts.client import with_spare
from p2p_aios.sdk.contracts.project import ABI, build_contract, build_template, create_contract
from p2p_aios.solo.contracts import ContractChain, open_contract_chain
from p2p_aios.types.action import Action
from p2p_aios.types.contracts import (
    GAS_MAX,
    CallContract,
    DeployContract,
    Preload,
    contract_address,
    weight_of_gas,
)
from p2p_aios.types.datasets import Use
from p2p_aios.types.fairness import GROUPS_MAX
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.units import Address, Amount
from p2p_aios.vm import loading
from p2p_aios.vm.program import check_gas, read_program
from testnet.lab.bench import Measured
from testnet.lab.bench.ledger import execute, worst_contracts

BLOCKS: Final = 5
NO_COINS: Final = Amount(0)
INIT_GAS: Final = 1_500_000
LARGE_BYTES: Final = 10 * 1024
OnReport = Callable[[str], None]


def measure(blocks: int = BLOCKS, report: OnReport = lambda _: None) -> Measured:
    """report: gets a line for each shape."""
    token, large = build_template("token"), _build_large()
    figures = trio.run(_measure_token, token, blocks)
    with open_contract_chain() as chain:
        bench = _WorstBlocks(chain, blocks, report)
        figures["deploy_10_kb_ms"] = bench.time("10 KB", lambda: [_deployment(large, bytes(8))])
        figures["instructions_block_ms"] = max(bench.instructions())
        figures["host_calls_block_ms"] = max(bench.host_calls())
        figures["deployments_block_ms"], figures["cold_calls_block_ms"] = bench.compiling()
    return {name: round(value, 2) for name, value in figures.items()}, {}


async def _measure_token(token: bytes, blocks: int) -> dict[str, float]:
    async with execute.open_pair() as pair:
        transfers = execute.transfer_figures(await execute.time_transfers(pair, blocks))
        senders, rng = pair.world.senders, random.Random(execute.SEED)
        made, _ = await pair.block([_deployment(token, pack("<Q", 10**12))])
        contract = contract_address(made.execution.receipts[0].transaction)
        method = read_abi(token).method("transfer")

        def transfer(recipient: Address, amount: int = 1) -> CallContract:
            return replace(model, arguments=method.encode((recipient, amount)))

        with pair.source.state() as state:
            asked = SimulateCall(
                contract, "transfer", method.encode((bytes(20), 1)), senders[0].address
            )
            outcome = simulate_call.answer(state, pair.source.params, asked)
        assert outcome is not None
        model = CallContract(
            contract, "transfer", b"", NO_COINS, with_spare(outcome.gas_used), outcome.preloads
        )
        # Each sender passes tokens on to the next one, until all who fit into a block have some.
        chained = (
            transfer(key.address, 10**12 - 10**6 * n) for n, key in enumerate(senders[1:], 1)
        )
        await pair.block(chained)
        seconds = []
        for _ in range(blocks):
            made, took = await pair.block(map(transfer, rng.choices(pair.world.recipients, k=1000)))
            receipts = made.execution.receipts
            invariant(all(receipt.code == SUCCESS for receipt in receipts), "all have tokens")
            seconds.append(sum(took))
    return {
        "transfers_per_s": transfers["transfers_per_s"],
        "calls_per_s": len(receipts) / median(seconds),
        "calls_per_block": len(receipts),
        "call_gas": outcome.gas_used,
    }


class _WorstBlocks:
    """Fills blocks of a chain, and measures them."""

    def __init__(self, chain: ContractChain, blocks: int, report: OnReport) -> None:
        self._chain, self._blocks, self._report = chain, blocks, report
        self._salts = count(1)

    def instructions(self) -> Iterator[float]:
        for name, wasm in worst_contracts.instruction_loops():
            call = replace(self._call_of(wasm), gas=GAS_MAX // 2)
            yield self.time(name, lambda: repeat(call), "out_of_gas")  # noqa: B023
        for name, wasm in worst_contracts.short_calls():
            call = self._with_gas(self._call_of(wasm))
            yield self.time(name, lambda: repeat(call))  # noqa: B023

    def host_calls(self) -> Iterator[float]:
        chain, digest = self._chain, sha256(b"")
        dataset = chain.register_dataset(Use.NO_RESTRICTION)
        task = chain.submit_task(datasets=[dataset])
        chain.audit(chain.finish_task(task), chain.publish_standard(1, GROUPS_MAX - 1), 100_000)
        callee = chain.deploy(worst_contracts.module("", pages=0)).address
        signed = chain.alice.public_key + digest + chain.alice.sign_digest(digest)
        for name, wasm in worst_contracts.host_loops(task, dataset, callee, signed):
            call = replace(self._call_of(wasm), value=Amount(1000))
            once, turns = self._with_gas(replace(call, arguments=pack("<8xI", 1))).gas, 1
            if 2 * once < GAS_MAX:
                twice = self._with_gas(replace(call, arguments=pack("<8xI", 2))).gas
                turns += (GAS_MAX - once) // (twice - once)
            call = self._with_gas(replace(call, arguments=pack("<8xI", turns)))
            calls = (replace(call, arguments=pack("<4xII", salt, turns)) for salt in self._salts)
            yield self.time(name, calls.__iter__)

    def compiling(self) -> tuple[float, float]:
        """The worst blocks of deployments, and of calls of different contracts."""
        deployed, called = [], []
        for name, make in worst_contracts.slow_to_compile():
            modules = (make(salt=salt) for salt in self._salts)
            deployed.append(self.time(f"deploy {name}", map(_deployment, modules).__iter__))
            calls = self._fill(self._with_gas(self._call_of(wasm)) for wasm in modules)
            called.append(self.time(f"cold {name}", calls.__iter__))
        refused = map(_refused_deployment, self._salts)
        deployed.append(self.time("deploy refused", refused.__iter__, "code_too_complex"))
        return max(deployed), max(called)

    def time(self, name: str, make: Callable[[], Iterable[Action]], code: str = SUCCESS) -> float:
        """Milliseconds for a block of as many actions as fit. Each must end with `code`."""
        times = [self._chain.run(self._time, self._fill(make()), code) for _ in range(self._blocks)]
        self._report(f"{name}: {median(times):.0f} ms")
        return median(times)

    def _fill(self, actions: Iterable[Action]) -> list[Action]:
        """At least as many as fit into a block."""
        chosen: list[Action] = []
        room, preloads = self._chain.solo.chain.params.block_bytes_max, set[Preload]()
        for action in actions:
            assert isinstance(action, CallContract | DeployContract)
            room -= weight_of_gas(action.gas) + sum(p.weight for p in {*action.preloads} - preloads)
            preloads |= {*action.preloads}
            if room < 0:
                break
            chosen.append(action)
        return chosen

    async def _time(self, actions: Sequence[Action], code: str) -> float:
        solo, key = self._chain.solo, self._chain.alice
        chain, first = solo.chain, solo.transactions.next_nonce(key.address)
        expires = expiry(chain.params, chain.tip.height)
        signed = [
            sign_action(key, chain.chain_id, chain.params, action, nonce=nonce, expires=expires)
            for nonce, action in enumerate(actions, first)
        ]
        loading.forget()
        begun = time.perf_counter()
        built, _ = await chain.build(chain.ancestry(chain.tip.hash), solo.next_slot(), signed)
        took_ms = 1000 * (time.perf_counter() - begun)
        codes = {receipt.code for receipt in built.execution.receipts}
        invariant(codes == {code}, f"the block does what is measured, not {codes}")
        await solo.finalize()
        return took_ms

    def _call_of(self, wasm: bytes) -> CallContract:
        contract = self._chain.deploy(wasm).address
        return CallContract(contract, "run", b"", NO_COINS, 0, (_preload(wasm),))

    def _with_gas(self, call: CallContract) -> CallContract:
        """With just the gas and the preloads that it needs."""
        caller = self._chain.alice.address
        asked = SimulateCall(call.contract, call.method, call.arguments, caller, call.value)
        outcome = self._chain.run(lambda: self._chain.solo.read(simulate_call, asked))
        assert outcome is not None
        invariant(outcome.failure is None, f"the call succeeds: {outcome.failure}")
        return replace(call, gas=outcome.gas_used, preloads=outcome.preloads)


def _preload(wasm: bytes) -> Preload:
    return Preload(sha256(wasm), weight_of_gas(read_program(wasm).full_load_gas))


def _deployment(wasm: bytes, arguments: bytes = b"") -> DeployContract:
    gas = INIT_GAS if arguments else running.DEPLOY_GAS
    return DeployContract(wasm, arguments, NO_COINS, gas, (_preload(wasm),))


def _refused_deployment(salt: int) -> DeployContract:
    wasm = worst_contracts.slow_to_refuse(salt)
    preload = Preload(sha256(wasm), weight_of_gas(check_gas(wasm)))
    return DeployContract(wasm, b"", NO_COINS, running.DEPLOY_GAS, (preload,))


def _build_large() -> bytes:
    """The token, with copies of its methods under other names until it has 10 KB."""
    with tempfile.TemporaryDirectory(prefix="aios-bench-contracts-") as name:
        folder = Path(name)
        create_contract(folder)
        source, abi = (folder / "contract.c").read_text(), (folder / ABI).read_text()
        methods = abi.partition("event")[0]
        for copy in count():
            if len(wasm := build_contract(folder)) >= LARGE_BYTES:
                break
            renamed = re.sub(r"METHOD\((\w+)\)", rf"METHOD(\1_{copy})", source)
            (folder / f"copy-{copy}.c").write_text(renamed)
            abi += re.sub(r"(?m)^(\w+)\(", rf"\1_{copy}(", methods)
            (folder / ABI).write_text(abi)
    return wasm
