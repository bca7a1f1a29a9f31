"""The ABI of a contract: the types of its arguments, results and events.

    transfer(to: address, count: u64)
    balance_of(owner: address) -> u64
    event Transfer(from: address, to: address, count: u64)

This text is in the module, in the custom section `aios.abi`. The chain does not look at it. Values
follow each other without gaps, and numbers are little-endian.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from p2p_aios.errors import Invalid
from p2p_aios.types.contracts import DATA_BYTES_MAX
from p2p_aios.vm.binary import Cursor, find_custom

ABI_SECTION: Final = "aios.abi"
NUMBERS: Final = {
    "bool": (1, False),
    "u32": (4, False),
    "u64": (8, False),
    "i64": (8, True),
    "amount": (8, False),
    "millionths": (8, True),
}
"""By type: its bytes, and whether it has a sign."""
FIXED_BYTES: Final = {"address": 20, "hash": 32}
TYPES: Final = (*NUMBERS, *FIXED_BYTES, "text", "bytes")
"""The last two begin with their size as a `u32`. A list, such as `u64[]`, begins with its count."""
_NAME: Final = r"[A-Za-z][A-Za-z0-9_]{0,63}"
_LINE: Final = re.compile(rf"(event )?({_NAME}) ?\(([^()]*)\)(?: ?-> ?(?:\(([^()]+)\)|(\S+)))?")
_FIELD: Final = re.compile(rf" ?({_NAME}) ?: ?(\S+) ?")
AbiFields = dict[str, str]
"""Types by name, in order."""
RAW: Final = {"data": "raw"}
"""The parameters of a method without an ABI: any bytes, or none."""


class MisfitOutput(bytes):
    """The output of a method whose ABI says something else."""


@dataclass(frozen=True, slots=True)
class AbiMethod:
    name: str
    parameters: AbiFields
    results: AbiFields
    """A single result has the empty name."""

    def __str__(self) -> str:
        results = self.results.get("") or (self.results and f"({_format(self.results)})")
        return f"{self.name}({_format(self.parameters)})" + (f" -> {results}" if results else "")

    def encode(self, values: Sequence[Any]) -> bytes:
        """Raises Invalid(`arguments_wrong`)."""
        self.check_count(len(values))
        data = b""
        for (name, kind), value in zip(self.parameters.items(), values, strict=False):
            try:
                data += _encode(kind, value)
            except TypeError, ValueError, OverflowError:
                raise Invalid("arguments_wrong", f"`{name}` of {self} is no {kind}") from None
        if len(data) > DATA_BYTES_MAX:
            why = f"the arguments have {len(data):,} bytes, but the limit is {DATA_BYTES_MAX:,}"
            raise Invalid("arguments_wrong", why)
        return data

    def check_count(self, count: int) -> None:
        """Raises Invalid(`arguments_wrong`)."""
        if count != len(self.parameters) and (count or self.parameters != RAW):
            needed = f"{len(self.parameters)} argument{'' if len(self.parameters) == 1 else 's'}"
            raise Invalid("arguments_wrong", f"{self} takes {needed}, not {count}")

    def decode(self, output: bytes) -> Any:
        """None, one value, or several by name. What does not fit the ABI stays bytes."""
        values = decode_fields(self.results, output)
        return MisfitOutput(output) if values is None else values.get("", values or None)


@dataclass(frozen=True, slots=True)
class Abi:
    methods: dict[str, AbiMethod]
    events: dict[str, AbiFields]

    def __str__(self) -> str:
        events = (f"event {name}({_format(fields)})" for name, fields in self.events.items())
        return "\n".join((*map(str, self.methods.values()), *events))

    def method(self, name: str) -> AbiMethod:
        """Without an ABI, each method takes and returns raw bytes.

        Raises Invalid(`method_missing`).
        """
        if not self.methods and re.fullmatch(_NAME, name):
            return AbiMethod(name, RAW, {"": "raw"})
        if name not in self.methods:
            why = f"the contract has no method {name[:64]!r}; it has: {', '.join(self.methods)}"
            raise Invalid("method_missing", why)
        return self.methods[name]


def parse_abi(text: str) -> Abi:
    """Raises Invalid(`abi_malformed`)."""
    abi = Abi({}, {})
    for number, written in enumerate(text.splitlines(), start=1):
        line = " ".join(written.partition("#")[0].split())
        if not line:
            continue
        try:
            _add(abi, line)
        except ValueError as fault:
            raise Invalid("abi_malformed", f"line {number} of the ABI {fault}") from None
    return abi


def read_abi(wasm: bytes) -> Abi:
    """The ABI in a module. It is empty if there is none that this program understands."""
    try:
        return parse_abi((find_custom(wasm, ABI_SECTION) or b"").decode(errors="replace"))
    except Invalid:
        return Abi({}, {})


def decode_fields(fields: AbiFields, data: bytes) -> dict[str, Any] | None:
    """None if the data does not have these fields."""
    cursor = Cursor(data)
    try:
        values = {name: _decode(kind, cursor) for name, kind in fields.items()}
    except Invalid, ValueError:
        return None
    return values if cursor.is_done else None


def _add(abi: Abi, line: str) -> None:
    parts = _LINE.fullmatch(line)
    if parts is None or (parts[1] and (parts[4] or parts[5])):
        raise ValueError("is neither like `name(a: u64) -> u64` nor like `event Name(a: u64)`")
    is_event, name, parameters, results, result = parts.groups("")
    if name in (abi.events if is_event else abi.methods):
        raise ValueError(f"repeats the name `{name}`")
    if is_event:
        abi.events[name] = _fields(parameters)
    else:
        returned = {"": _checked(result)} if result else _fields(results)
        abi.methods[name] = AbiMethod(name, _fields(parameters), returned)


def _fields(text: str) -> AbiFields:
    fields: AbiFields = {}
    for part in text.split(",") if text.strip() else ():
        field = _FIELD.fullmatch(part)
        if field is None or field[1] in fields:
            raise ValueError("needs a name of its own and a type for each value, as in `a: u64`")
        fields[field[1]] = _checked(field[2])
    return fields


def _checked(kind: str) -> str:
    if kind.removesuffix("[]") not in TYPES:
        raise ValueError(f"has the unknown type {kind[:20]!r}; there are: {', '.join(TYPES)}")
    return kind


def _format(fields: AbiFields) -> str:
    return ", ".join(f"{name}: {kind}" for name, kind in fields.items())


def _encode(kind: str, value: Any) -> bytes:
    if kind.endswith("[]"):
        items = _of_type(value, list | tuple)
        return _encode("u32", len(items)) + b"".join(_encode(kind[:-2], item) for item in items)
    if kind in NUMBERS:
        size, is_signed = NUMBERS[kind]
        number: int = _of_type(value, bool if kind == "bool" else int)
        return number.to_bytes(size, "little", signed=is_signed)
    if kind == "address":
        value = getattr(value, "address", value)  # a key, or a contract
    data: bytes = _of_type(value, str).encode() if kind == "text" else _of_type(value, bytes)
    if len(data) != FIXED_BYTES.get(kind, len(data)):
        raise ValueError(kind)
    return data if kind in FIXED_BYTES or kind == "raw" else _encode("u32", len(data)) + data


def _of_type(value: Any, kind: Any) -> Any:
    if not isinstance(value, kind):
        raise TypeError(kind)
    return value


def _decode(kind: str, cursor: Cursor) -> Any:
    if kind.endswith("[]"):
        return [_decode(kind[:-2], cursor) for _ in range(_decode("u32", cursor))]
    if kind in NUMBERS:
        size, is_signed = NUMBERS[kind]
        number = int.from_bytes(cursor.take(size), "little", signed=is_signed)
        return bool(number) if kind == "bool" else number
    if kind == "raw":
        return cursor.take(len(cursor.data))
    data = cursor.take(FIXED_BYTES.get(kind) or _decode("u32", cursor))
    return data.decode() if kind == "text" else data
