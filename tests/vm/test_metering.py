"""Rewriting keeps the meaning of a module, and its gas never changes."""

import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
import wasmtime

from p2p_aios.vm import engine, loading
from p2p_aios.vm.traps import Meter, Trapped
from testnet.lab.bench.ledger.worst_contracts import G, module
from tests.sources import ROOT
from tests.vm.generating import Generator

GAS = 10**9


class Output:
    """A host that has only `output`."""

    def __init__(self, wasm, gas=GAS):
        self.meter, self.result = Meter(gas), None
        self._memory = engine.compile_program(loading.check(wasm)).instance(self.meter)
        try:
            self._memory.run("run", self)
        except Trapped as trapped:
            self.result = trapped.cause

    def output(self, pointer, size):
        self.result = self._memory.read(pointer, size)


def run_unchanged(wasm):
    """With the optimizing compiler, and the Python classes of wasmtime."""
    config = wasmtime.Config()
    config.signals_based_traps = False
    store = wasmtime.Store(wasmtime.Engine(config))
    exported = wasm.replace(b"\x07\x07\x01\x03run", b"\x07\x0b\x02\x01m\x02\x00\x03run", 1)
    kind = wasmtime.FuncType([wasmtime.ValType.i32()] * 2, [])
    output = wasmtime.Func(store, kind, lambda *_: None)
    exports = wasmtime.Instance(store, wasmtime.Module(store.engine, exported), [output]).exports(
        store
    )
    try:
        exports["run"](store)
    except wasmtime.Trap as trap:
        return engine._TRAPS[trap.trap_code.value]
    return bytes(exports["m"].read(store, 0, 4096))


@pytest.mark.parametrize("first", range(0, 200, 50))
def test_a_module_does_what_it_did_before(first):
    ends = Counter()
    for seed in range(first, first + 50):
        wasm = Generator(seed, ends=True).module()
        expected = run_unchanged(wasm)
        assert Output(wasm).result == expected, f"seed {seed}"
        ends[type(expected)] += 1
    assert ends[bytes] > 10
    assert ends[str] > 2


def counted(turns, body=""):
    step = "(local.tee 0 (i32.add (local.get 0) (i32.const 1)))"
    return f"(loop {body} (br_if 0 (i32.lt_u {step} (i32.const {turns}))))"


ENTRY = 8 + 2
MERGE = 2 * 2
"""Each function here has two locals."""
TURN = 8 + (1 + 1 + 2 + 1) + 1 + 2 + 10 + MERGE
VECTORS = {
    "": ENTRY,
    counted(1000): ENTRY + 2 * MERGE + 1000 * TURN,
    counted(10, "(loop (drop (i32.const 1)))"): ENTRY + 2 * MERGE + 10 * (TURN + 2 * MERGE + 9),
    f"{G} if {counted(5)} {G} {G} i32.div_u drop end": ENTRY + 2 + 10 + 4 * MERGE + 2 + 2 + 30,
    "return call $nothing": ENTRY + 2 + 12,
    "call $nothing (call_indirect (type $plain) (i32.const 1))": ENTRY + 12 + 8 + 1 + 40 + 8,
    "(i64.store (i32.const 0) (i64.load8_u (i32.const 0)))": ENTRY + 1 + 1 + 8 + 8,
    "(memory.fill (i32.const 0) (i32.const 0) (i32.const 999))": ENTRY + 3 + 100 + 999,
    "(memory.copy (i32.const 0) (i32.const 9) (i32.const 50))": ENTRY + 3 + 100 + 50,
    "(drop (memory.grow (i32.const 15)))": ENTRY + 1 + 4000 + 15 * 100_000,
    "(block (block (br_table 0 1 (i32.const 0))))": ENTRY + 1 + 1 + 1 + 20 + 3 * MERGE,
}
"""Calculated from the prices in the manual."""


@pytest.mark.parametrize("body", VECTORS)
def test_gas_is_what_the_manual_says(body):
    wasm = module(body)
    assert GAS - Output(wasm).meter.gas == VECTORS[body]
    assert Output(wasm, VECTORS[body]).result is None
    assert Output(wasm, VECTORS[body] - 1).result == "out_of_gas"


def test_memory_ends_at_sixteen_pages():
    grow = "(i32.store (i32.const {}) (memory.grow (i32.const {})))".format
    body = grow(0, 16) + grow(4, 15) + grow(8, 1) + "(call $output (i32.const 0) (i32.const 12))"
    assert Output(module(body)).result.hex() == "ffffffff01000000ffffffff"


SHORT_OF_MEMORY = """
import re, resource, pytest
from p2p_aios.vm.traps import EngineFailed
from tests.vm.test_metering import GAS, Meter, engine, loading, module

code = engine.compile_program(loading.check(module("(drop (memory.grow (i32.const 15)))")))
code.instance(Meter(GAS)).run("run", None)
limits = resource.getrlimit(resource.RLIMIT_DATA)
with pytest.raises(EngineFailed, match="get the memory"):
    used = int(re.search(r"VmData:(.*)kB", open("/proc/self/status").read())[1]) * 1024
    resource.setrlimit(resource.RLIMIT_DATA, (used + 500_000, limits[1]))
    try:
        code.instance(Meter(GAS)).run("run", None)
    finally:
        resource.setrlimit(resource.RLIMIT_DATA, limits)
code.instance(Meter(GAS)).run("run", None)
"""


def test_a_contract_never_sees_that_the_machine_is_short_of_memory():
    subprocess.run([sys.executable, "-c", SHORT_OF_MEMORY], cwd=ROOT, check=True, timeout=100)


def test_growth_beyond_the_modules_own_maximum_is_a_result():
    grow = "(if (i32.ne (memory.grow (i32.const {})) (i32.const {})) (then unreachable))".format
    assert Output(module(grow(3, -1) + grow(2, 1) + grow(0, 3), pages="1 3")).result is None


@pytest.mark.parametrize("pages", [1, 16])
def test_no_access_reaches_the_guard_pages(pages):
    """Without signal handlers, that would end the process."""
    end = pages << 16
    for address, offset in ((end - 7, 0), (end - 8, 1), (0, end), (1, 1 << 24), (-1, 0)):
        for place in (G, f"i32.const {address}"):
            body = f"{place} i64.load offset={offset} i32.wrap_i64 global.set $g"
            assert Output(module(body, pages=pages, salt=address)).result == "memory_out_of_bounds"


def test_the_calls_within_a_deep_stack_change_neither_result_nor_gas(monkeypatch):
    values = "".join(f"{G} i32.const {n} i32.add " for n in range(500))
    body = f"i32.const 0 {values} {'i32.sub ' * 499} i32.store"
    wasm = module(f"{body} (call $output (i32.const 0) (i32.const 4))", salt=7)
    program, ran = loading.check(wasm), Output(wasm)
    assert ran.result == (-250).to_bytes(4, "little", signed=True)
    monkeypatch.setattr("p2p_aios.vm.metering.SPILL_HEIGHT", 1000)
    loading.forget()
    assert len(loading.check(wasm).metered) < len(program.metered)
    assert (loading.check(wasm).load_gas, Output(wasm).meter) == (program.load_gas, ran.meter)


def recursion(depth, before="", after="", count=0):
    descend = f"""(func $descend (param i32) (local {"i64 " * count}) {before}
        (if (local.get 0) (then (call $descend (i32.sub (local.get 0) (i32.const 1))))) {after})"""
    return module(f"(call $descend (i32.const {depth}))", more=descend)


SHIFT = "".join(f"local.get {n + 1} local.set {n} " for n in range(1, 120))
LABELS = " ".join(map(str, range(1, 41)))
MERGES = f"{'block ' * 41} {G} br_table {LABELS} 0 end loop {SHIFT} end {'end ' * 40}"
KEPT = "".join(f"(i64.store (i32.const 0) (local.get {n}))" for n in range(1, 121))


def test_the_stack_ends_at_the_same_depth_everywhere():
    """The frame of `run` takes 23, and that of `descend` 30."""
    deepest = (32_768 - 23) // 30 - 1
    assert Output(recursion(deepest)).result is None
    assert Output(recursion(deepest + 1)).result == "stack_exhausted"


@pytest.mark.parametrize(
    "shape",
    [
        {},
        {"before": G * 500, "after": "global.set $g " * 500},
        {"before": f"{G} {'i32.load ' * 500} drop"},
        {"before": f"{G} {'i32.const 1 i32.div_s ' * 200} drop"},
        {"before": f"{G} {'i32.eqz ' * 900} global.set $g"},
        {"before": "(memory.copy (global.get $g) (global.get $g) (i32.const 100))" * 50},
        {"before": "(loop " * 8 + f"(br_if 0 {G}))" * 8, "count": 100},
        {"before": MERGES, "after": KEPT, "count": 120},
        {"before": "(call_indirect (type $plain) (i32.const 0))" * 100},
    ],
)
def test_the_counted_stack_ends_long_before_that_of_the_machine(shape, monkeypatch):
    """With a quarter of the native stack, the result is still decided by the counter."""
    monkeypatch.setattr(engine, "NATIVE_STACK_BYTES", engine.NATIVE_STACK_BYTES // 4)
    monkeypatch.setattr(engine, "_ENGINE", engine._make_engine())
    monkeypatch.setattr(engine, "_LINKER", engine._make_linker(engine._ENGINE))
    assert Output(recursion(-1, **shape)).result == "stack_exhausted"


def test_threads_do_not_meet():
    modules = [Generator(seed, ends=True).module() for seed in range(20)]
    with ThreadPoolExecutor(4) as pool:
        together = list(pool.map(lambda wasm: Output(wasm).result, modules * 4))
    assert together == [Output(wasm).result for wasm in modules] * 4


def test_threads_can_be_the_first_together():
    script = """
from concurrent.futures import ThreadPoolExecutor
import sys
from p2p_aios.vm import loading
wasm = bytes.fromhex(sys.argv[1])
with ThreadPoolExecutor(4) as pool:
    print(len(list(pool.map(lambda code: loading.load(code, lambda: wasm), range(8)))))
"""
    done = subprocess.run([sys.executable, "-c", script, module("").hex()], capture_output=True)
    assert (done.stdout, done.stderr) == (b"8\n", b"")


def test_a_trap_needs_no_signal_and_the_process_ends_quietly():
    """Ray replaces the handlers of signals."""
    script = """
import signal
from tests.vm.test_metering import Output, module
kept = Output(module(""))
for number in (signal.SIGSEGV, signal.SIGILL, signal.SIGFPE, signal.SIGBUS):
    signal.signal(number, signal.SIG_DFL)
for body in ("unreachable", "i32.const -1 i32.load", "i32.const 1 local.get 0 i32.div_u"):
    print(Output(module(f"{body} drop")).result)
"""
    done = subprocess.run([sys.executable, "-c", script], cwd=ROOT, capture_output=True, text=True)
    assert done.stdout.split() == [
        "unreachable_reached",
        "memory_out_of_bounds",
        "division_undefined",
    ]
    assert (done.returncode, done.stderr) == (0, "")
