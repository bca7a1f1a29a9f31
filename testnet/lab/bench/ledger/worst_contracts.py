"""Modules that take as much time as they can for their gas, in the text format of WebAssembly.

Each has a method `run`. Those that loop do so until their gas is used up.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

import wasmtime

from p2p_aios.vm.interface import HOST_FUNCTIONS, HOST_MODULE
from p2p_aios.vm.opcodes import I32

G: Final = "global.get $g "
"""A value that the compiler cannot know."""
RANDOM: Final = (
    "(local.set 0 (i32.add (i32.mul (local.get 0) (i32.const 1664525)) (i32.const 1013904223))) "
)
COUNT: Final = "(i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (i32.const 1))) "
"""Makes the bytes at address 0 differ from turn to turn."""
LOCALS: Final = 120
SHIFT: Final = (
    " ".join(f"local.get {n + 1} local.set {n}" for n in range(1, LOCALS - 1))
    + f" {G} local.set {LOCALS - 1}"
)
USE: Final = " ".join(f"local.get {n} global.set $g" for n in range(LOCALS))
NAME_AT, TASK_AT, DATASET_AT, CALLEE_AT, SIGNED_AT, OUT_AT = range(256, 1792, 256)


def module(body: str, *, more: str = "", count: int = 2, pages: int = 1, salt: int = 0) -> bytes:
    """body: of `run`, which has `count` locals. It may call host functions by their names."""
    imports = (
        f'(import "{HOST_MODULE}" "{name}" (func ${name} (param {_types(kind.parameters)}) '
        f"(result {_types(kind.results)})))"
        for name, kind in HOST_FUNCTIONS.items()
        if f"${name} " in body + more
    )
    text = f"""(module {" ".join(imports)} (memory {pages}) (type $plain (func))
        (global $g (mut i32) (i32.const {salt})) (table 2 funcref) {more}
        (elem (i32.const 0) $nothing $nothing)
        (func $nothing) (func (export "run") (local {"i32 " * count}) {body}))"""
    return bytes(wasmtime.wat2wasm(text))


def instruction_loops() -> Iterator[tuple[str, bytes]]:
    choice = "(i32.shr_u (local.get 0) (i32.const 31))"
    place = "(i32.shr_u (local.get 0) (i32.const 13))"
    turns = {
        "empty loop": "",
        "division": f"i64.const -1 {'(i64.div_u (i64.const 1))' * 50} i32.wrap_i64 global.set $g",
        "multiplication": G + "(i32.mul (local.get 1))" * 50 + "global.set $g",
        "random branch": (RANDOM + f"(if {choice} (then (global.set $g (local.get 0))))") * 8,
        "random table": RANDOM + f"(block (block (br_table 0 1 {choice})) call $nothing)",
        "random load": RANDOM + f"(local.set 0 (i32.xor (local.get 0) (i32.load {place})))",
        "call": "call $nothing " * 50,
        "indirect call": RANDOM + f"(call_indirect (type $plain) {choice})",
        "copy": "(memory.copy (i32.const 1) (local.get 1) (i32.const 1000000))",
        "short copy": "(memory.copy (i32.const 1) (local.get 1) (local.get 1))" * 20,
        "no growth": "(drop (memory.grow (local.get 1)))",
    }
    for name, turn in turns.items():
        yield name, module(f"(loop {turn} br 0)", pages=16)
    yield "merges", module(nested_merges(40), count=LOCALS)


def nested_merges(blocks: int) -> str:
    """Each end of a block is reached by two ways, on one of which all locals may have changed."""
    table = f"block (br_table {' '.join(map(str, range(1, blocks + 1)))} 0 (local.get 0)) end"
    merges = f"{'block ' * blocks} {table} loop {SHIFT} end {'end ' * blocks}"
    return f"loop {merges} (br_if 0 (i32.eqz (local.get 0))) end {USE}"


def short_calls() -> Iterator[tuple[str, bytes]]:
    """These end by themselves. The time goes into the instance."""
    touch = "(loop (i32.store8 (local.get 0) (i32.const 1)) {step})"
    step = (
        "(br_if 0 (i32.lt_u (local.tee 0 (i32.add (local.get 0) (i32.const 4096))) (i32.const {})))"
    )
    yield "empty call", module("", pages=0)
    yield "all memory", module(touch.format(step=step.format(16 << 16)), pages=16)
    yield "one page", module(touch.format(step=step.format(1 << 16)))
    yield "growth", module("(drop (memory.grow (i32.const 1)))" * 16, pages=0)


def host_loops(
    task: bytes, dataset: bytes, callee: bytes, signed: bytes
) -> Iterator[tuple[str, bytes]]:
    """signed: a public key, a digest and its signature. Model 1 has an audit under standard 1."""
    known = {
        NAME_AT: b"run",
        TASK_AT: task,
        DATASET_AT: dataset,
        CALLEE_AT: callee,
        SIGNED_AT: signed,
    }
    data = " ".join(f'(data (i32.const {at}) "{_escape(value)}")' for at, value in known.items())
    calls: dict[str, tuple[int, ...]] = {
        "height": (),
        "input": (OUT_AT, 4096),
        "caller": (OUT_AT,),
        "storage_read": (0, 8, OUT_AT, 64),
        "storage_write": (0, 8, 0, 1),
        "balance": (0,),
        "transfer": (0, 1),
        "emit": (NAME_AT, 1, 0, 0),
        "call": (CALLEE_AT, NAME_AT, 3, 0, 0, 0, 0, 0),
        "sha256": (0, 60_000, OUT_AT),
        "verify": (SIGNED_AT, SIGNED_AT + 33, SIGNED_AT + 65, OUT_AT),
        "read_task": (TASK_AT, OUT_AT),
        "read_model": (1, OUT_AT),
        "read_fairness": (1, 1, OUT_AT),
        "read_dataset": (DATASET_AT, OUT_AT),
        "read_score": (0, OUT_AT),
    }
    for name, arguments in calls.items():
        kind = HOST_FUNCTIONS[name]
        given = zip(kind.parameters, arguments, strict=True)
        operands = " ".join(f"({_types(bytes([code]))}.const {value})" for code, value in given)
        # The input has the number of turns, and what makes this call differ from the others.
        start = "(drop (call $value )) (drop (call $input (i32.const 0) (i32.const 12)))"
        turn = f"{COUNT} (call ${name} {operands}) {'drop' * len(kind.results)}"
        again = "(br_if 0 (i32.lt_u (i32.load (i32.const 0)) (i32.load (i32.const 8))))"
        yield name, module(f"{start} (loop {turn} {again})", more=data)


def slow_to_compile() -> Iterator[tuple[str, Callable[..., bytes]]]:
    """Each takes a `salt`. Modules with different ones are compiled separately.

    The large ones have sizes of which two to four nearly fill a block.
    """
    never = "(i32.lt_s (global.get $g) (i32.const 0))"
    loops = "".join(
        f"loop (br_if {min(n, 1)} {never}) " + f"(br_if 0 {never})" * 11 for n in range(8)
    )
    merges = f"{loops} {SHIFT} (br_if 0 {never}) {'end ' * 8} {USE}"
    yield "smallest", partial(module, "")
    yield "loads", partial(module, G + "i32.load16_s offset=9999 " * 500 + "drop")
    yield "comparisons", partial(module, G + "i32.eqz " * 3000 + "global.set $g")
    yield "copies", partial(module, f"{G} {G} i32.const 120 memory.copy " * 100)
    yield "functions", partial(module, "", more="(func)" * 250)
    yield "merges", partial(module, merges, count=LOCALS)
    # A salt above 0 skips the endless loop.
    yield "nested merges", partial(module, f"{G} br_if 0 {nested_merges(40)}", count=LOCALS)
    # The register allocator is slow if many values are live while others come and go.
    yield "deep stack", partial(module, _sum(1700))
    yield "crowded stack", partial(module, _sum(750, _sum(12) * 145))
    yield "stack and branches", partial(module, _sum(50, f"{G} br_if 0 " * 1150), count=0)
    yield "long sums", partial(module, _sum(60) * 50)
    fill = " ".join(f"{G} local.set {n}" for n in range(LOCALS))
    # A salt above 0 skips them, because no call could pay for their pages.
    growths = f"{G} br_if 0 {fill} {_sum(12, 'memory.grow ' * 560)} {USE}"
    yield "growths", partial(module, growths, count=LOCALS)


def slow_to_refuse(salt: int) -> bytes:
    """It pays only for being read, and turns out to be too long at its very end."""
    return module(G + "memory.grow " * 14_000 + "drop", salt=salt)


def _sum(count: int, between: str = "") -> str:
    """Puts values on the stack, and adds them up after `between`."""
    return G * count + between + "i32.add " * (count - 1) + "global.set $g "


def _types(codes: bytes) -> str:
    return " ".join("i32" if code == I32 else "i64" for code in codes)


def _escape(data: bytes) -> str:
    return "".join(f"\\{byte:02x}" for byte in data)
