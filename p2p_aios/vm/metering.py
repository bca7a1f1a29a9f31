"""Rewrites one function, so that it counts gas and stack in two globals, and prices it.

Entering a function, or beginning a turn of a loop, costs all its instructions except those in inner
loops, whichever branches are then taken. Nothing runs twice between two such points, so nothing
runs unpaid. The result has this form:

    block                        ;; left when a counter is negative
        gas -= price; room -= frame; br_if 0 (gas < 0 or room < 0)
        block (result …)         ;; the former body; `return` has become a branch to its end
        end
        room += frame; return
    end
    unreachable

Two more additions cost no gas and change no result: see `GROWTH_FAILED` and `SPILL_HEIGHT`.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import Final, NamedTuple

from p2p_aios.errors import Invalid
from p2p_aios.vm import opcodes as op
from p2p_aios.vm.binary import Cursor, leb, malformed, sized
from p2p_aios.vm.opcodes import INSTRUCTIONS, Operand

LOCALS_MAX: Final = 128
"""Of one function, with its parameters."""
STACK_ROOM: Final = 32_768
"""What the frames of all running functions may take together. A frame takes FRAME_BASE, and one
for each local, instruction, argument of a call, and pair of a local and a block: a compiler may
give each its own place."""
FRAME_BASE: Final = 16
PAGE_GAS: Final = 100_000
"""For 64 KiB of memory."""
BYTE_GAS: Final = 1
"""For each byte of `memory.copy` and `memory.fill`."""
ENTRY_GAS: Final = 8
MERGE_GAS: Final = 2
"""For each pair of a branch and a local: the compiled code may copy all locals there."""
FUNCTION_LOAD: Final = 130_000
VALUE_LOAD: Final = 2_000
"""For each local, each argument of a call, and each label of a `br_table`."""
LIVE_LOAD: Final = 100
"""For each pair of an edge and a value that may be live. Compilers need quadratic time for them."""
MERGE_LOAD: Final = 1_800
"""For each pair of a branch and a local, whose values may have to be merged there."""
NESTING_MAX: Final = 256
LOOP_NESTING_MAX: Final = 8
"""A compiler goes through a function once more for each loop in another one."""
GROWTH_FAILED: Final = 1 << 62
"""`memory.grow` gives -1 also if this machine lacks the memory, and a contract must not see that.
So the rewritten code puts this number into the counter of room, and traps."""
SPILL_HEIGHT: Final = 64
"""The register allocator needs quadratic time for many values that are live at once, but its
search for a register ends early at a call. So while locals and operands are more than this, an
empty function is called after each SPILL_INSTRUCTIONS."""
SPILL_INSTRUCTIONS: Final = 32
CROWD_SURCHARGE: Final = 10
"""For each pair of an instruction and an operand above FREE_OPERANDS that waits on the stack."""
BRANCH_SURCHARGE: Final = 1_400
"""For each pair of a branch and such an operand. A way out of the function, also for lack of gas,
cuts the live range of each, and the register allocator handles every piece."""
GROWTH_SURCHARGE: Final = 500
"""For each pair of a `memory.grow` and a local above FREE_OPERANDS, for the same reason."""
EDGES_SURCHARGE: Final = 4
"""For the square of a function's edges above FREE_EDGES."""
LENGTH_SURCHARGE: Final = 1
"""For the square of its instructions above FREE_INSTRUCTIONS."""
MERGES_DIVISOR: Final = 2
"""The square of its pairs of a branch and a local above FREE_MERGES is divided by this."""
FREE_MERGES: Final = 2_048
FREE_INSTRUCTIONS: Final = 2_048
FREE_OPERANDS: Final = 12
FREE_EDGES: Final = 512
"""The other prices cover this much, and compilers seldom write more."""
_BY_SIZE: Final = {op.MEMORY_GROW: PAGE_GAS, op.MEMORY_COPY: BYTE_GAS, op.MEMORY_FILL: BYTE_GAS}
_BRANCHES: Final = [bytes([op.BR]) + leb(depth) for depth in range(NESTING_MAX + 1)]
_PIECES_MAX: Final = 1024
_WIDTHS: Final = (op.I32, op.I64)


class FunctionType(NamedTuple):
    parameters: bytes
    """The code of each type."""
    results: bytes


class MeteredFunction(NamedTuple):
    code: bytes
    """The new entry of the code section."""
    load_gas: int
    surcharge: int
    """These two are its parts of those of a `MeteredProgram`."""


@dataclass(frozen=True, slots=True)
class ModuleIndex:
    """What a function needs to know of its module."""

    types: list[FunctionType]
    functions: list[FunctionType]
    """By index: the imported ones first. Rewriting adds an empty one after the last."""
    gas: int
    """Index of the global that counts gas. The next one counts room on the stack."""
    pages_max: int


@dataclass(slots=True)
class _Label:
    """An open block."""

    height: int
    """Of the stack at its beginning."""
    results: int
    outer: tuple[int, int] | None = None
    """For a loop: the place of its payment in the output, and the gas so far outside it."""


def forbidden(what: str) -> Invalid:
    return Invalid("code_forbidden", what)


def check_widths(types: bytes) -> None:
    """Raises Invalid(`code_forbidden`)."""
    if any(kind not in _WIDTHS for kind in types):
        raise forbidden("has a value that is no integer, such as a floating-point number")


def meter_function(body: bytes, signature: FunctionType, module: ModuleIndex) -> MeteredFunction:
    """Rewrite a function, and find the gas to compile it.

    The body may be invalid: only a validator of the original notices all faults. Raises Invalid:
    `wasm_malformed`; `code_forbidden` and `code_too_complex`, whose messages lack their subject.
    """
    cursor = Cursor(body)
    groups = [(cursor.number(), cursor.byte()) for _ in range(cursor.number())]
    count = len(signature.parameters) + sum(count for count, _ in groups)
    if max(count, len(groups)) > LOCALS_MAX:
        raise Invalid("code_too_complex", f"has more than {LOCALS_MAX} local variables")
    rewriter = _Rewriter(module, cursor, len(signature.results), count)
    rewriter.run()
    check_widths(signature.parameters + signature.results + bytes(kind for _, kind in groups))
    frame = FRAME_BASE + count + rewriter.size
    if frame > STACK_ROOM // 2:
        raise Invalid("code_too_complex", "is too long for the stack; split it")
    declared = b"".join(leb(count) + bytes([kind]) for count, kind in (*groups, (1, op.I32)))
    gas, room = module.gas, module.gas + 1
    code = (
        leb(len(groups) + 1) + declared,
        bytes([op.BLOCK, op.NO_RESULT]),
        _change(gas, op.I64_SUB, _constant(ENTRY_GAS + count + rewriter.gas)),
        _change(room, op.I64_SUB, _constant(frame)),
        _leave_if_negative(_get(gas) + _get(room) + bytes([op.I64_OR]), 0),
        bytes([op.BLOCK]) + (signature.results or bytes([op.NO_RESULT])),
        *rewriter.out,
        _change(room, op.I64_ADD, _constant(frame)),
        bytes([op.RETURN, op.END, op.UNREACHABLE, op.END]),
    )
    live = LIVE_LOAD * (count + rewriter.height_max) * rewriter.edges
    live += MERGE_LOAD * count * rewriter.branches
    load = FUNCTION_LOAD + VALUE_LOAD * count + rewriter.load + live
    surcharge = rewriter.surcharge + EDGES_SURCHARGE * max(0, rewriter.edges - FREE_EDGES) ** 2
    surcharge += LENGTH_SURCHARGE * max(0, rewriter.instructions - FREE_INSTRUCTIONS) ** 2
    surcharge += max(0, count * rewriter.branches - FREE_MERGES) ** 2 // MERGES_DIVISOR
    return MeteredFunction(sized(b"".join(code)), load, surcharge)


class _Rewriter:
    """One pass through the instructions of a function."""

    def __init__(self, module: ModuleIndex, cursor: Cursor, results: int, count: int) -> None:
        """count: of its locals. One more is added for the sizes of operations on memory."""
        self._locals = count
        self._module, self._cursor, self._scratch = module, cursor, leb(count)
        self._labels = [_Label(0, results)]
        self._copied = cursor.at
        self._height = self._loops = self._high_instructions = 0
        self.out: list[bytes] = []
        self.gas = self.load = self.edges = self.branches = self.size = self.height_max = 0
        self.surcharge = self.instructions = 0

    def run(self) -> None:
        cursor, labels = self._cursor, self._labels
        while labels:
            if self._height + self._locals > SPILL_HEIGHT:
                self._spill()
            start, opcode = cursor.at, cursor.byte()
            if opcode == op.PREFIX:
                opcode = opcode << 8 | min(cursor.number(), 0xFF)
            if opcode not in INSTRUCTIONS:
                raise forbidden(f"uses {op.describe_forbidden(opcode)}")
            operand, height, gas, load, edges = INSTRUCTIONS[opcode]
            self._height += height
            self.gas += gas
            self.load += load
            self.edges += edges
            self.size += 1 + edges
            self.instructions += 1
            if opcode == op.RETURN:
                self.out += cursor.data[self._copied : start], _BRANCHES[len(labels) - 1]
                self._copied = cursor.at
                self._height = max(self._height, labels[-1].height)
            elif opcode <= op.CALL_INDIRECT:
                self._control(opcode)
            elif operand is Operand.MEMORIES:
                self._memory(opcode, start)
            elif operand is not Operand.NONE:
                first = cursor.number(10 if opcode == op.I64_CONST else 5)
                if operand is Operand.ADDRESS:
                    if first > 3:
                        raise malformed("an access to memory has a wrong alignment")
                    cursor.number()
            if self._height > FREE_OPERANDS:
                self.surcharge += CROWD_SURCHARGE * (self._height - FREE_OPERANDS)
            if self._height > self.height_max:
                self.height_max = self._height
        if not cursor.is_done:
            raise malformed("a function goes on after its end")
        self._copy(cursor.at)

    def _spill(self) -> None:
        self._high_instructions += 1
        if self._high_instructions % SPILL_INSTRUCTIONS == 0:
            self._copy(self._cursor.at)
            self.out.append(bytes([op.CALL]) + leb(len(self._module.functions)))

    def _price_branches(self, count: int) -> None:
        if self._height > FREE_OPERANDS:
            self.surcharge += BRANCH_SURCHARGE * count * (self._height - FREE_OPERANDS)

    def _control(self, opcode: int) -> None:
        cursor, labels = self._cursor, self._labels
        if op.BLOCK <= opcode <= op.BR_TABLE:
            edges = INSTRUCTIONS[opcode].edges
            self.branches += edges
            self._price_branches(edges)
            self.gas += MERGE_GAS * self._locals * edges
            self.size += self._locals * (opcode <= op.IF)
        match opcode:
            case op.BLOCK | op.LOOP | op.IF:
                self._open(opcode == op.LOOP, cursor.byte())
            case op.ELSE:
                self._height = labels[-1].height
            case op.END:
                self._close(labels.pop())
            case op.BR | op.BR_IF:
                cursor.number()
            case op.BR_TABLE:
                count = cursor.number() + 1
                for _ in range(count):
                    cursor.number()
                self.load += VALUE_LOAD * count
                self.edges += count
                self.branches += count
                self._price_branches(count)
            case op.CALL:
                self._call(self._module.functions, cursor.number())
            case op.CALL_INDIRECT:
                self._call(self._module.types, cursor.number())
                if cursor.number():
                    raise forbidden("uses a second table")
        # Code that is never reached may take values that are not there.
        lowest = labels[-1].height if labels else 0
        if self._height < lowest:
            self._height = lowest

    def _open(self, is_loop: bool, result: int) -> None:
        if result != op.NO_RESULT and result not in _WIDTHS:
            raise forbidden("has a block whose result is not a single integer")
        if len(self._labels) > NESTING_MAX:
            raise Invalid("code_too_complex", f"has more than {NESTING_MAX} blocks in each other")
        label = _Label(self._height, int(result != op.NO_RESULT))
        self._labels.append(label)
        if is_loop:
            self._loops += 1
            if self._loops > LOOP_NESTING_MAX:
                raise Invalid(
                    "code_too_complex", f"has more than {LOOP_NESTING_MAX} loops in each other"
                )
            self._copy(self._cursor.at)
            turn = INSTRUCTIONS[op.LOOP].gas
            label.outer, self.gas = (len(self.out), self.gas - turn), turn
            self.out.append(b"")

    def _close(self, label: _Label) -> None:
        self._height = label.height + label.results
        if label.outer is not None:
            place, outside = label.outer
            self.out[place] = _pay(self._module.gas, _constant(self.gas), len(self._labels) + 1)
            self.gas = outside
            self._loops -= 1

    def _call(self, known: list[FunctionType], index: int) -> None:
        if index >= len(known):
            raise malformed("a call names a function or type that does not exist")
        arguments = len(known[index].parameters)
        self._height += len(known[index].results) - arguments
        self.load += VALUE_LOAD * arguments
        self.size += arguments

    def _memory(self, opcode: int, start: int) -> None:
        if any(self._cursor.take(2 if opcode == op.MEMORY_COPY else 1)):
            raise forbidden("uses a second memory")
        if opcode in _BY_SIZE:
            self._price_branches(2 if opcode == op.MEMORY_GROW else 1)
            self._copy(start)
            self.out.append(_pay_size(self._module.gas, self._scratch, opcode, len(self._labels)))
        if opcode == op.MEMORY_GROW:
            self.surcharge += GROWTH_SURCHARGE * max(0, self._locals - FREE_OPERANDS)
            before, after = _check_growth(self._module.gas, self._scratch, self._module.pages_max)
            self.out.append(before)
            self._copy(self._cursor.at)
            self.out.append(after)

    def _copy(self, end: int) -> None:
        self.out.append(self._cursor.data[self._copied : end])
        self._copied = end


# A module that is refused pays only for its bytes, so two of them must not take long to rewrite.
@lru_cache(_PIECES_MAX)
def _pay_size(gas: int, scratch: bytes, opcode: int, depth: int) -> bytes:
    """Pay for an operation on memory, whose size is the topmost operand."""
    size = bytes([op.LOCAL_GET, *scratch, op.I64_EXTEND_U])
    price = size + _constant(_BY_SIZE[opcode]) + bytes([op.I64_MUL])
    return bytes([op.LOCAL_TEE, *scratch]) + _pay(gas, price, depth)


@lru_cache(_PIECES_MAX)
def _check_growth(gas: int, scratch: bytes, pages_max: int) -> tuple[bytes, bytes]:
    """The code before and after `memory.grow`.

    It traps if the memory has fewer pages than were wanted, although it may have so many.
    """
    pages, wanted = bytes([op.MEMORY_SIZE, 0]), bytes([op.LOCAL_GET, *scratch])
    after = (
        pages + wanted + bytes([op.I32_LT_U]),
        wanted + bytes([op.I32_CONST, *leb(pages_max + 1), op.I32_LT_U]),
        bytes([op.I32_AND, op.IF, op.NO_RESULT]) + _constant(GROWTH_FAILED),
        bytes([op.GLOBAL_SET, *leb(gas + 1), op.UNREACHABLE, op.END]),
    )
    return pages + wanted + bytes([op.I32_ADD, op.LOCAL_SET, *scratch]), b"".join(after)


@lru_cache(_PIECES_MAX)
def _pay(gas: int, price: bytes, depth: int) -> bytes:
    """Take a price from the counter. depth: the number of open blocks, with the former body."""
    return _change(gas, op.I64_SUB, price) + _leave_if_negative(_get(gas), depth)


@lru_cache(_PIECES_MAX)
def _constant(value: int) -> bytes:
    return bytes([op.I64_CONST]) + leb(value)


def _get(counter: int) -> bytes:
    return bytes([op.GLOBAL_GET]) + leb(counter)


def _change(counter: int, operation: int, amount: bytes) -> bytes:
    return _get(counter) + amount + bytes([operation, op.GLOBAL_SET]) + leb(counter)


def _leave_if_negative(value: bytes, depth: int) -> bytes:
    return value + _constant(0) + bytes([op.I64_LT_S, op.BR_IF]) + leb(depth)
