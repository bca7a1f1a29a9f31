"""Random valid modules, from a seed. Some loop for ever, recurse without end, or trap."""

import random

from p2p_aios.vm.interface import HOST_FUNCTIONS
from p2p_aios.vm.opcodes import I32
from testnet.lab.bench.ledger.worst_contracts import module

BINARY = (
    *("add", "sub", "mul", "and", "or", "xor", "shl", "shr_s", "shr_u", "rotl", "rotr"),
    *("div_s", "div_u", "rem_s", "rem_u"),
)
UNARY = ["clz", "ctz", "popcnt", "extend8_s", "extend16_s"]
COMPARISONS = ["eq", "ne", "lt_s", "lt_u", "gt_s", "gt_u", "le_s", "le_u", "ge_s", "ge_u"]
LOCALS = {"i32": (0, 2), "i64": (1, 3)}
FUNCTIONS = 3
FUEL = """(global.set $fuel (i32.sub (global.get $fuel) (i32.const 1)))
    (if (i32.lt_s (global.get $fuel) (i32.const 0)) (then (return (i32.const 7))))"""


class Generator:
    def __init__(self, seed, *, ends):
        """ends: whether the module counts its turns and stops. Otherwise it also calls the host."""
        self._random, self._ends = random.Random(seed), ends

    def module(self):
        """Its method `run` leaves its results in the first 4,096 bytes, and outputs them."""
        fuel = FUEL if self._ends else ""
        functions = " ".join(
            f"(func $f{n} (param i32 i64) (result i32) (local i32 i64) {fuel} "
            f"{self._statements(3, 0)} {self._value('i32', 3)})"
            for n in range(FUNCTIONS)
        )
        more = f"""(global $fuel (mut i32) (i32.const 12)) (data (i32.const 0) "run") {functions}
            (type $f (func (param i32 i64) (result i32)))"""
        body = "(i32.store (i32.const 8) (call $f0 (i32.const 5) (i64.const -9)))"
        value = "" if self._ends else "(drop (call $value ))"
        return module(f"{value} {body} (call $output (i32.const 0) (i32.const 4096))", more=more)

    def _statements(self, depth, labels):
        return " ".join(self._statement(depth, labels) for _ in range(self._random.randint(1, 4)))

    def _statement(self, depth, labels):
        pick, kind = self._random.choice, self._random.choice(("i32", "i64"))

        def inner():
            return self._statements(depth - 1, labels + 1)

        def label():
            return self._random.randrange(labels)

        def condition():
            return self._value("i32", 2)

        plain = [
            lambda: f"(local.set {pick(LOCALS[kind])} {self._value(kind, 3)})",
            lambda: f"({kind}.{pick(('store', 'store8'))} {self._place()} {self._value(kind, 3)})",
            lambda: (
                f"(memory.{pick(('copy', 'fill'))} {self._place()} {self._place()} {self._place()})"
            ),
            lambda: f"(if (i32.eqz {condition()}) (then (return {condition()})))",
            lambda: f"(drop (br_if {labels} {condition()} (i32.eqz {condition()})))",
        ]
        nested = [
            lambda: f"(block {inner()})",
            lambda: f"(loop {FUEL if self._ends else ''} {inner()} (br_if 0 {condition()}))",
            lambda: f"(if {condition()} (then {inner()}) (else {inner()}))",
        ]
        branches = [
            lambda: f"(br_if {label()} {condition()})",
            lambda: f"(br_table {label()} {label()} {label()} {condition()})",
        ]
        hosted = [] if self._ends else [self._host] * 3
        return pick(plain + hosted + nested * 2 * (depth > 0) + branches * (labels > 0))()

    def _host(self):
        name = self._random.choice([*HOST_FUNCTIONS, *["transfer", "storage_write"] * 4])
        kind, pick = HOST_FUNCTIONS[name], self._random.choice
        operands = (
            f"({'i32' if code == I32 else 'i64'}.const {pick((0, 0, 0, 1, 3, 3, 20, 100, -1))})"
            for code in kind.parameters
        )
        return f"(call ${name} {' '.join(operands)}) {'drop' * len(kind.results)}"

    def _place(self):
        mask = self._random.choice([2047] * 30 + [-1])
        return f"(i32.and {self._value('i32', 1)} (i32.const {mask}))"

    def _value(self, kind, depth):
        pick, bits = self._random.choice, int(kind[1:])

        def inner(of=kind):
            return self._value(of, depth - 1)

        leaves = [
            lambda: f"(local.get {pick(LOCALS[kind])})",
            lambda: f"({kind}.const {pick((1, -1, 64, self._random.getrandbits(bits)))})",
        ]
        if not depth:
            return pick(leaves)()
        others = [
            *[lambda: f"({kind}.{pick(BINARY)} {inner()} {inner()})"] * 4,
            lambda: f"({kind}.{pick(UNARY)} {inner()})",
            lambda: (
                f"({kind}.{pick(('load', 'load16_s'))} (i32.and {inner('i32')} (i32.const 2047)))"
            ),
            lambda: f"(select {inner()} {inner()} {inner('i32')})",
            lambda: f"(if (result {kind}) {inner('i32')} (then {inner()}) (else {inner()}))",
        ]
        narrow = [
            lambda: f"(i64.{pick(COMPARISONS)} {inner('i64')} {inner('i64')})",
            lambda: f"(call $f{self._random.randrange(FUNCTIONS)} {inner()} {inner('i64')})",
            lambda: f"(memory.grow (i32.and {inner()} (i32.const {0 if self._ends else 7})))",
        ]
        wide = [lambda: f"(i64.extend_i32_s {inner('i32')})"]
        return pick(leaves * 2 + others + (narrow if kind == "i32" else wide))()
