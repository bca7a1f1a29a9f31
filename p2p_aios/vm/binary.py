"""The binary format of WebAssembly: integers, vectors and sections."""

from collections.abc import Iterable, Iterator
from typing import Final

from p2p_aios.errors import Invalid

HEADER: Final = b"\x00asm\x01\x00\x00\x00"
CUSTOM: Final = 0
_FUNCTION_NAMES: Final = 1
"""The part of the custom section `name` that names functions."""


def malformed(why: str) -> Invalid:
    return Invalid("wasm_malformed", f"this is no valid WebAssembly module: {why}")


class Cursor:
    """Reads from the front of some bytes. All methods raise Invalid(`wasm_malformed`)."""

    __slots__ = ("at", "data")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0

    @property
    def is_done(self) -> bool:
        return self.at >= len(self.data)

    def take(self, count: int) -> bytes:
        start, self.at = self.at, self.at + count
        if self.at > len(self.data):
            raise malformed("it ends too early")
        return self.data[start : self.at]

    def byte(self) -> int:
        try:
            value = self.data[self.at]
        except IndexError:
            raise malformed("it ends too early") from None
        self.at += 1
        return value

    def number(self, bytes_max: int = 5) -> int:
        """An unsigned LEB128. It also passes over a signed one."""
        value = self.byte()
        if value < 0x80:
            return value
        value &= 0x7F
        for shift in range(7, 7 * bytes_max, 7):
            part = self.byte()
            value |= (part & 0x7F) << shift
            if part < 0x80:
                return value
        raise malformed("an integer has too many bytes")

    def sized(self) -> bytes:
        """Bytes that begin with their length."""
        return self.take(self.number())

    def name(self) -> str:
        return self.sized().decode(errors="replace")


def read_sections(wasm: bytes) -> Iterator[tuple[int, bytes]]:
    """Id and content of each section. Raises Invalid(`wasm_malformed`)."""
    if not wasm.startswith(HEADER):
        raise malformed("it does not begin like one")
    cursor = Cursor(wasm[len(HEADER) :])
    while not cursor.is_done:
        yield cursor.byte(), cursor.sized()


def find_custom(wasm: bytes, name: str) -> bytes | None:
    """The content of the first custom section with this name."""
    head = sized(name.encode())
    customs = (content for kind, content in read_sections(wasm) if kind == CUSTOM)
    return next((content[len(head) :] for content in customs if content.startswith(head)), None)


def with_only_custom(wasm: bytes, name: str, content: bytes) -> bytes:
    """The module with this custom section in place of all others."""
    kept = [section for section in read_sections(wasm) if section[0] != CUSTOM]
    return write_module([*kept, (CUSTOM, sized(name.encode()) + content)])


def read_function_names(wasm: bytes) -> dict[int, str]:
    """What the compiler has called the functions. A damaged list of names is no error."""
    cursor, names = Cursor(find_custom(wasm, "name") or b""), {}
    try:
        while not cursor.is_done:
            kind, part = cursor.byte(), Cursor(cursor.sized())
            for _ in range(part.number() if kind == _FUNCTION_NAMES else 0):
                index = part.number()
                names[index] = part.name()[:64]
    except Invalid:
        pass
    return names


def write_module(sections: Iterable[tuple[int, bytes]]) -> bytes:
    return HEADER + b"".join(bytes([kind]) + sized(content) for kind, content in sections)


def leb(value: int) -> bytes:
    """A number that is not negative, as LEB128. It reads the same as signed and as unsigned."""
    out = bytearray()
    while value >= 0x40:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*out, value])


def sized(data: bytes) -> bytes:
    return leb(len(data)) + data


def vector(items: list[bytes]) -> bytes:
    return leb(len(items)) + b"".join(items)
