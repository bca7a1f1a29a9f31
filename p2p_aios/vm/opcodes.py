"""The instructions that a contract may use, and their prices in gas.

They are the integer instructions of WebAssembly 1.0, sign extension, `memory.copy` and
`memory.fill`. A unit of gas stands for about a nanosecond of the machine of the benchmarks.
"""

from enum import IntEnum
from typing import Final, NamedTuple


class Operand(IntEnum):
    """What follows the opcode."""

    NONE = 0
    INDEX = 1
    CONSTANT = 2
    ADDRESS = 3
    BLOCK_TYPE = 4
    LABELS = 5
    TYPE_AND_TABLE = 6
    MEMORIES = 7


class Instruction(NamedTuple):
    operand: Operand
    height: int
    """By how many values it changes the stack. For a call: without those of its signature."""
    gas: int
    """To execute it."""
    load: int
    """To compile it."""
    edges: int
    """1 if the compiler ends a basic block here. It must then keep track of all live values."""


UNREACHABLE, BLOCK, LOOP, IF, ELSE, END = 0x00, 0x02, 0x03, 0x04, 0x05, 0x0B
BR, BR_IF, BR_TABLE, RETURN, CALL, CALL_INDIRECT = range(0x0C, 0x12)
LOCAL_GET, LOCAL_SET, LOCAL_TEE, GLOBAL_GET, GLOBAL_SET = range(0x20, 0x25)
MEMORY_SIZE, MEMORY_GROW, I32_CONST, I64_CONST = range(0x3F, 0x43)
I32_LT_U, I32_ADD, I32_AND = 0x49, 0x6A, 0x71
I64_LT_S, I64_ADD, I64_SUB, I64_MUL, I64_OR, I64_EXTEND_U = 0x53, 0x7C, 0x7D, 0x7E, 0x84, 0xAD
PREFIX: Final = 0xFC
MEMORY_COPY, MEMORY_FILL = 0xFC0A, 0xFC0B
I32, I64, NO_RESULT = 0x7F, 0x7E, 0x40

_LOADS: Final = (0x28, 0x29, *range(0x2C, 0x36))
_STORES: Final = (0x36, 0x37, *range(0x3A, 0x3F))
_UNARY: Final = (0x45, 0x50, 0x67, 0x68, 0x69, 0x79, 0x7A, 0x7B, 0xA7, 0xAC, 0xAD)
_EXTENSIONS: Final = range(0xC0, 0xC5)
_COMPARISONS: Final = (*range(0x46, 0x50), *range(0x51, 0x5B))
_ARITHMETIC: Final = (0x6A, 0x6B, 0x6C, *range(0x71, 0x79), 0x7C, 0x7D, 0x7E, *range(0x83, 0x8B))
_DIVISIONS: Final = (*range(0x6D, 0x71), *range(0x7F, 0x83))

INSTRUCTIONS: Final = {
    opcode: Instruction(operand, height, gas, load, edges)
    for opcodes, operand, height, gas, load, edges in (
        ((UNREACHABLE,), Operand.NONE, 0, 1, 16_000, 1),
        ((0x01,), Operand.NONE, 0, 1, 1_000, 0),  # nop
        ((BLOCK,), Operand.BLOCK_TYPE, 0, 1, 4_000, 1),
        ((LOOP,), Operand.BLOCK_TYPE, 0, 8, 36_000, 2),
        ((IF,), Operand.BLOCK_TYPE, -1, 10, 14_000, 2),
        ((ELSE,), Operand.NONE, 0, 1, 3_000, 1),
        ((END,), Operand.NONE, 0, 0, 2_000, 0),
        ((BR,), Operand.INDEX, 0, 2, 3_000, 1),
        ((BR_IF,), Operand.INDEX, -1, 10, 10_000, 1),
        ((BR_TABLE,), Operand.LABELS, -1, 20, 14_000, 1),
        ((RETURN,), Operand.NONE, 0, 2, 3_000, 1),
        ((CALL,), Operand.INDEX, 0, 12, 10_000, 1),
        ((CALL_INDIRECT,), Operand.TYPE_AND_TABLE, -1, 40, 100_000, 6),
        ((0x1A,), Operand.NONE, -1, 0, 1_000, 0),  # drop
        ((0x1B,), Operand.NONE, -2, 2, 4_000, 0),  # select
        ((LOCAL_GET,), Operand.INDEX, 1, 1, 1_200, 0),
        ((LOCAL_SET,), Operand.INDEX, -1, 1, 1_200, 0),
        ((LOCAL_TEE,), Operand.INDEX, 0, 1, 1_200, 0),
        ((GLOBAL_GET,), Operand.INDEX, 1, 2, 3_000, 0),
        ((GLOBAL_SET,), Operand.INDEX, -1, 2, 3_000, 0),
        (_LOADS, Operand.ADDRESS, 0, 8, 28_000, 1),
        (_STORES, Operand.ADDRESS, -2, 8, 28_000, 1),
        ((MEMORY_SIZE,), Operand.MEMORIES, 1, 4, 6_000, 0),
        ((MEMORY_GROW,), Operand.MEMORIES, 0, 4_000, 60_000, 3),
        ((MEMORY_COPY, MEMORY_FILL), Operand.MEMORIES, -3, 100, 100_000, 5),
        ((I32_CONST, I64_CONST), Operand.CONSTANT, 1, 1, 2_000, 0),
        ((*_UNARY, *_EXTENSIONS), Operand.NONE, 0, 2, 3_000, 0),
        ((*_COMPARISONS, *_ARITHMETIC), Operand.NONE, -1, 2, 3_000, 0),
        (_DIVISIONS, Operand.NONE, -1, 30, 36_000, 2),
    )
    for opcode in opcodes
}

_FLOAT_ARITHMETIC: Final = "abs neg ceil floor trunc nearest sqrt add sub mul div min max copysign"
_FLOAT_RUNS: Final = (
    (0x2A, "f32.load f64.load"),
    (0x38, "f32.store f64.store"),
    (0x43, "f32.const f64.const"),
    (0x5B, "f32.eq f32.ne f32.lt f32.gt f32.le f32.ge f64.eq f64.ne f64.lt f64.gt f64.le f64.ge"),
    (0x8B, " ".join(f"f{bits}.{name}" for bits in (32, 64) for name in _FLOAT_ARITHMETIC.split())),
    (0xA8, "i32.trunc " * 4),
    (0xAE, "i64.trunc " * 4 + "f32.convert " * 4 + "f32.demote " + "f64.convert " * 4),
    (0xBB, "f64.promote i32.reinterpret i64.reinterpret f32.reinterpret f64.reinterpret"),
    (0xFC00, "i32.trunc_sat " * 4 + "i64.trunc_sat " * 4),
)
_FLOATS: Final = {
    first + step: name for first, names in _FLOAT_RUNS for step, name in enumerate(names.split())
}
_PROPOSALS: Final = {
    **dict.fromkeys((0x06, 0x07, 0x08, 0x09, 0x0A, 0x18, 0x19, 0x1F), "exceptions"),
    **dict.fromkeys((0x12, 0x13, 0x15), "tail calls"),
    **dict.fromkeys((0x14, 0x1C, 0x25, 0x26, *range(0xD0, 0xD7), 0xFB), "references"),
    **dict.fromkeys((0xFC08, 0xFC09), "passive data"),
    **dict.fromkeys(range(0xFC0C, 0xFC12), "changing tables"),
    0xFD: "SIMD",
    0xFE: "threads",
}


def describe_forbidden(opcode: int) -> str:
    """What an instruction is that is not in `INSTRUCTIONS`."""
    if opcode in _FLOATS:
        return f"`{_FLOATS[opcode]}`, but contracts have no floating-point numbers"
    return f"the instruction {opcode:#04x} ({_PROPOSALS.get(opcode, 'unknown')})"
