"""Writes numbers and scripts as Bitcoin Core stores them.

This is written apart from the readers in `p2p_aios.bitcoin`, so tests can compare both.
"""


def pack_varint(number: int) -> bytes:
    """VARINT of `serialize.h`."""
    packed = [number & 0x7F]
    while number > 0x7F:
        number = (number >> 7) - 1
        packed.append(number & 0x7F | 0x80)
    return bytes(reversed(packed))


def pack_compact(number: int) -> bytes:
    """CompactSize of `serialize.h`, up to 65,535."""
    return bytes([number]) if number < 253 else b"\xfd" + number.to_bytes(2, "little")


def pack_amount(satoshis: int) -> bytes:
    """`CompressAmount` of `compressor.cpp`, as a VARINT."""
    if satoshis == 0:
        return b"\0"
    zeros = 0
    while satoshis % 10 == 0 and zeros < 9:
        satoshis //= 10
        zeros += 1
    if zeros == 9:
        return pack_varint(1 + (satoshis - 1) * 10 + 9)
    tens, digit = divmod(satoshis, 10)
    return pack_varint(1 + (tens * 9 + digit - 1) * 10 + zeros)


def pack_script(script: bytes) -> bytes:
    """`CompressScript` of `compressor.cpp`. Other scripts are stored whole, after their length."""
    if script[:3] == b"\x76\xa9\x14" and len(script) == 25:
        return b"\0" + script[3:23]
    if script[:2] == b"\xa9\x14" and len(script) == 23:
        return b"\1" + script[2:22]
    if script[-1:] == b"\xac" and len(script) == 35:
        return script[1:34]
    if script[-1:] == b"\xac" and len(script) == 67:
        return bytes([4 + script[65] % 2]) + script[2:34]
    return pack_varint(len(script) + 6) + script
