"""The part of the story in which contracts run: templates, each host function and each failure."""

from dataclasses import dataclass

from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.learning.models import get_model
from p2p_aios.sdk.contracts.abi import read_abi
from p2p_aios.sdk.contracts.project import build_template
from p2p_aios.types.contracts import (
    CALL_DEPTH_MAX,
    GAS_MAX,
    POLICY_GAS,
    Policies,
    contract_address,
)
from p2p_aios.units import AIOS
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.contracts.deploying import READ_INPUT, call_of, data, deployment, host, preload
from tests.releases.freezing.learning import ALICE, BOB, make_task
from tests.releases.freezing.stage import KEYS, Stage

FAILURES = {
    "out_of_gas": "(loop br 0)",
    "stack_exhausted": "(call $stack_exhausted)",
    "memory_out_of_bounds": "(drop (i32.load (i32.const 70000)))",
    "division_undefined": "(drop (i32.div_u (i32.const 1) (global.get $g)))",
    "indirect_call_wrong": "(call_indirect (type $plain) (i32.const 7))",
    "unreachable_reached": "unreachable",
    "host_argument_wrong": host("output", 0, 5000),
    "funds_insufficient": host("transfer", 0, "1L"),
}
"""The body of a method, by the code with which it fails."""
RELAY = module(
    f"{READ_INPUT} (drop {host('call', 0, 5000, 3, 20, 400, '0L', 0, 0)})", more=data(5000, b"run")
)
"""Calls the first address of its input with the others."""
CROWDED = module("i32.const 1 " * 60 + "drop " * 60)
"""It has so many operands that it pays a surcharge."""


@dataclass(frozen=True)
class Contract:
    address: bytes
    wasm: bytes

    def call(self, method: str, *values):
        """A method of a template."""
        arguments = read_abi(self.wasm).method(method).encode(values)
        return self.run(method=method, arguments=arguments)

    def run(self, **changes):
        return call_of(self.address, self.wasm, gas=GAS_MAX, **changes)

    @property
    def as_policy(self) -> Policies:
        return Policies((self.address,), POLICY_GAS, (preload(self.wasm),))


async def deploy(stage: Stage, wasm: bytes, **changes) -> Contract:
    return Contract(contract_address(await stage.submit(ALICE, deployment(wasm, **changes))), wasm)


async def deploy_template(stage: Stage, name: str, *values, value: int = 0) -> Contract:
    wasm = build_template(name)
    arguments = read_abi(wasm).method("init").encode(values)
    return await deploy(stage, wasm, arguments=arguments, value=value)


async def deploy_policy(stage: Stage) -> Policies:
    """It demands masks, and ε ≤ 5."""
    return (await deploy_template(stage, "privacy-gate", 5 * 10**6, 10**5, True)).as_policy


async def use_contracts(stage: Stage, private: bytes, model: int, dataset: bytes) -> None:
    """private: a masked task. model: an audited one."""
    token = await deploy_template(stage, "token", 1000)
    await stage.do((ALICE, token.call("transfer", BOB, 30)), (BOB, token.call("approve", ALICE, 9)))
    terms = (stage.ask(get_model, model).task, "auc", 600_000, BOB, 100, [])
    escrow = await deploy_template(stage, "escrow", *terms, value=3 * AIOS)
    await stage.do((BOB, escrow.call("claim")))
    for subjects in ((private, model, dataset), (bytes(32), 999, bytes(32))):
        await stage.do((BOB, (await deploy(stage, _reader(*subjects))).run()))
    await stage.do((BOB, (await deploy(stage, CROWDED)).run()))
    await _fail(stage)


def _reader(task: bytes, model: int, dataset: bytes) -> bytes:
    """Its output has all that the host tells about these, and whether its memory has grown."""
    number, digest = f"{model}L", sha256(b"signed")
    given = (task, dataset, KEYS["keeper"].address, b"f1", BOB.public_key, digest)
    given = b"".join(part.ljust(100, b"\0") for part in (*given, BOB.sign_digest(digest)))
    answers = (
        host("read_task", 0, 1100),
        host("read_privacy", 0, 1700),
        host("read_model", number, 1800),
        host("read_metric", number, 300, 2, 1900),
        host("read_fairness", number, "0L", 2000),
        host("read_fairness", number, "1L", 2100),
        host("read_dataset", 100, 2200),
        host("verify", 400, 500, 600, 2300),
        host("verify", 400, 0, 600, 2300),
        "(memory.grow (i32.const 1))",
        "(memory.grow (i32.const 20))",
    )
    body = [f"(i32.store (i32.const {1000 + 4 * n}) {call})" for n, call in enumerate(answers)]
    body += [
        host("read_score", 200, 2400),
        host("sha256", 0, 700, 2500),
        host("output", 1000, 1600),
    ]
    return module(" ".join(body), more=data(0, given))


async def _fail(stage: Stage) -> None:
    methods = FAILURES | {"allow_task": host("storage_write", 0, 1, 0, 1)}
    more = " ".join(f'(func ${name} (export "{name}") {body})' for name, body in methods.items())
    failing = await deploy(stage, module("", more=more))
    for code in FAILURES:
        await stage.do((BOB, failing.run(method=code)), code=code)
    await stage.do((BOB, make_task(stage, policies=failing.as_policy)), code="read_only")
    first, *others = [await deploy(stage, RELAY) for _ in range(CALL_DEPTH_MAX + 1)]
    for code, way in {"ok": [failing], "reentrancy": [first], "calls_too_deep": others}.items():
        addresses = b"".join(contract.address for contract in way)
        await stage.do((BOB, first.run(arguments=addresses)), code=code)
