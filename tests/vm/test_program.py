"""What a node refuses, and that it does so without compiling."""

import random
from collections import Counter

import pytest
import wasmtime

from p2p_aios.errors import Invalid
from p2p_aios.vm import engine, loading
from p2p_aios.vm.binary import with_only_custom
from p2p_aios.vm.opcodes import INSTRUCTIONS, describe_forbidden
from testnet.lab.bench.ledger.worst_contracts import G, module
from tests.vm.generating import Generator

RUN = '(func (export "run"))'


def wat(text):
    return bytes(wasmtime.wat2wasm(f"(module {text})"))


REFUSED = [
    (
        "code_forbidden",
        "`mean` uses `f64.div`",
        wat(f"{RUN} (func $mean (param f64) local.get 0 local.get 0 f64.div drop)"),
    ),
    ("code_forbidden", "`run` uses `f32.const`", module("(drop (f32.const 1))")),
    (
        "code_forbidden",
        "`run` uses `i64.trunc_sat`",
        module("unreachable i64.trunc_sat_f64_u drop"),
    ),
    (
        "code_forbidden",
        "function number 1 has a value that is no integer",
        wat(f"{RUN} (func (local f32))"),
    ),
    (
        "code_forbidden",
        "module has a value that is no integer",
        wat(f"{RUN} (global f64 (f64.const 1))"),
    ),
    (
        "code_forbidden",
        "module has a value that is no integer",
        wat(f"{RUN} (type (func (param externref)))"),
    ),
    ("code_forbidden", "SIMD", module("(drop (v128.const i64x2 0 0))")),
    ("code_forbidden", "threads", module("atomic.fence")),
    ("code_forbidden", "tail calls", module("return_call $nothing")),
    ("code_forbidden", "changing tables", module("(drop (table.size))")),
    ("code_forbidden", "not a single integer", module("i32.const 1 (block (param i32) drop)")),
    ("code_forbidden", "start function", wat(f"{RUN} (start 0)")),
    ("code_forbidden", "passive segment", wat(f'{RUN} (memory 1) (data "x")')),
    ("code_forbidden", "shared memory", wat(f"{RUN} (memory 1 1 shared)")),
    ("code_forbidden", "64-bit", wat(f"{RUN} (memory i64 1)")),
    ("code_forbidden", "`wasi.clock`", wat(f'(import "wasi" "clock" (func)) {RUN}')),
    ("code_forbidden", "`aios_v1.input`", wat(f'(import "aios_v1" "input" (memory 1)) {RUN}')),
    ("code_forbidden", "other types", wat(f'(import "aios_v1" "input" (func)) {RUN}')),
    ("code_forbidden", "without parameters", wat('(func (export "run") (param i32))')),
    ("code_forbidden", "name of a method", wat('(func (export "a b"))')),
    ("code_forbidden", "no method", wat('(func (export "_start"))')),
    ("code_too_large", "32,768", with_only_custom(wat(RUN), "x", bytes(32_768))),
    ("code_too_complex", "17 pages", wat(f"{RUN} (memory 17)")),
    ("code_too_complex", "257 functions", wat(RUN + "(func)" * 256)),
    ("code_too_complex", "places in its table", wat(f"{RUN} (table 1000000000 funcref)")),
    ("code_too_complex", "2 results", wat(f"{RUN} (type (func (result i32 i32)))")),
    ("code_too_complex", "128 local", module("", count=40_000)),
    ("code_too_complex", "256 blocks", module("(block " * 257 + ")" * 257)),
    ("code_too_complex", "8 loops", module("(loop " * 9 + ")" * 9)),
    ("code_too_complex", "too long for the stack", module("nop " * 17_000)),
    ("code_too_complex", "compiling the module costs", module(f"{G} {'i32.load ' * 6000} drop")),
    ("wasm_malformed", "does not begin", b"\x7fELF"),
    ("wasm_malformed", "ends too early", wat(RUN)[:-1]),
    ("wasm_malformed", "does not fit", wat(f'{RUN} (memory 1) (data (i32.const 65535) "xy")')),
    ("wasm_malformed", "does not fit", wat(f'{RUN} (memory 1) (data (i32.const -1) "x")')),
    ("wasm_malformed", "do not fit", wat(f"{RUN} (table 1 funcref) (elem (i32.const 1) 0)")),
    ("wasm_malformed", "type mismatch", module("(drop (i32.eqz (i64.const 1)))")),
    # After rewriting, these would be the counter, the local and the block that a node adds.
    ("wasm_malformed", "unknown global", module("(global.set 1 (i64.const 1000000000))")),
    ("wasm_malformed", "unknown local", module("(drop (local.get 2))")),
    ("wasm_malformed", "unknown label", module("br 1")),
    ("wasm_malformed", "unknown memory", wat('(func (export "run") (drop (memory.size)))')),
]


@pytest.mark.parametrize(("code", "words", "wasm"), REFUSED, ids=[each[1] for each in REFUSED])
def test_it_is_refused_before_it_is_compiled(code, words, wasm, monkeypatch):
    monkeypatch.setattr(engine, "compile_program", lambda _: pytest.fail("it was compiled"))
    for _ in ("first", "remembered"):
        with pytest.raises(Invalid) as refusal:
            loading.load(b"refused", lambda: wasm)
        assert refusal.value.code == code
        assert words in refusal.value.message


def test_a_damaged_module_is_refused_or_can_be_compiled():
    verdicts = Counter()
    for seed in range(3000):
        rng = random.Random(seed)
        if seed % 300 == 0:
            whole = Generator(seed, ends=False).module()
        wasm = bytearray(whole)
        for _ in range(rng.choice((1, 1, 3))):
            at = rng.randrange(8, rng.choice((400, len(wasm))))
            wasm[at : at + rng.choice((1, 1, 1, 0))] = rng.choice((rng.randbytes(1), b"\xff" * 4))
        try:
            program = loading.check(bytes(wasm))
        except Invalid as refusal:
            verdicts[refusal.code] += 1
        else:
            assert engine.compile_program(program), f"seed {seed}"
            verdicts["accepted"] += 1
    assert set(verdicts) == {"accepted", "wasm_malformed", "code_forbidden", "code_too_complex"}


def test_no_instruction_of_floats_is_allowed():
    """wasmtime's own text format gives the opcodes."""
    names = {
        op: describe_forbidden(op).split("`")[1]
        for op in range(256)
        if "`" in describe_forbidden(op)
    }
    assert len(names) == 68
    assert len(INSTRUCTIONS) + len(names) == 172 + 5 + 2, "WebAssembly 1.0, and the additions"
    assert not names.keys() & INSTRUCTIONS.keys()
    for opcode, name in names.items():
        if 0x5B <= opcode <= 0xA6:
            assert wat(f"(func {name})")[-2] == opcode
