"""Whatever a module does, it ends in a receipt, no coin is made or lost, and its gas is pinned.

`World` counts all coins after each block, and compares them with the receipts.
"""

import json
from collections import Counter
from pathlib import Path

from p2p_aios.codec import schema
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.types.receipt import Receipt
from p2p_aios.vm import loading
from tests.ledger.contracts.deploying import Deployed, new_world
from tests.vm.generating import Generator

VECTORS = Path(__file__).with_name("gas_vectors.json")
"""Modules, and what they cost. If this test fails, old blocks no longer replay."""


def test_generated_modules_end_in_a_receipt():
    world, codes, paid = new_world(), Counter(), 0
    for seed in range(250):
        contract = Deployed(world, Generator(seed, ends=False).module())
        receipt = contract.call(value=50)
        assert (
            schema.decode(Receipt, schema.encode(receipt), 1 << 20, RULEBOOK.vocabulary) == receipt
        )
        codes[receipt.code] += 1
        paid += 0 < world.balance(contract.address) < 50
    assert {"ok", "out_of_gas", "stack_exhausted", "memory_out_of_bounds"} <= set(codes), codes
    assert paid


def measure(wasm):
    world = new_world()
    contract = Deployed(world, wasm)
    deployed = world.events[-1].gas_used
    receipt = contract.call(value=50)
    return {
        "wasm": wasm.hex(),
        "load_gas": loading.check(wasm).load_gas,
        "deploy_gas": deployed,
        "code": receipt.code,
        "call_gas": getattr(receipt.events[-1], "gas_used", None),
    }


def test_gas_is_pinned():
    vectors = json.loads(VECTORS.read_text())
    assert len(vectors) > 20
    for vector in vectors:
        assert measure(bytes.fromhex(vector["wasm"])) == vector
