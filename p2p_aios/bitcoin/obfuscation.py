"""Bitcoin Core stores its block files XORed with a key, so that no virus scanner removes them.

The key has eight bytes and is in the file `xor.dat`. Without this file, or with a key of zeros,
the block files are plain. A byte is XORed with the byte of the key at its position in the file,
modulo 8.
"""

from pathlib import Path
from typing import Final

import numpy as np

from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file, shown
from p2p_aios.errors import Invalid

KEY_FILE: Final = "xor.dat"
KEY_BYTES: Final = 8
NO_KEY: Final = bytes(KEY_BYTES)


def read_key(folder: Path) -> bytes:
    """The key of a folder with block files. Raises Invalid(`xor_key_malformed`)."""
    path = folder / KEY_FILE
    try:
        key = read_file(path, KEY_BYTES)
    except FileMissing:
        return NO_KEY
    except (FileMalformed, FileUnreadable) as error:
        raise Invalid("xor_key_malformed", f"{shown(path)}: {error}") from None
    if len(key) != KEY_BYTES:
        raise Invalid(
            "xor_key_malformed",
            f"{shown(path)} has {len(key)} bytes instead of {KEY_BYTES}: copy it again from the "
            "folder `blocks` of Bitcoin Core",
        )
    return key


def remove_key(data: bytes, key: bytes, start: int) -> bytes:
    """Undo the XOR of bytes that begin at the position `start` of their file."""
    if key == NO_KEY:
        return data
    padded = np.zeros(-(-len(data) // KEY_BYTES) * KEY_BYTES, np.uint8)
    padded[: len(data)] = np.frombuffer(data, np.uint8)
    turned = key[start % KEY_BYTES :] + key[: start % KEY_BYTES]
    padded.view("<u8")[:] ^= np.frombuffer(turned, "<u8")
    return padded[: len(data)].tobytes()


def guess_key(first: bytes) -> bytes:
    """The key that the beginning of a block file was XORed with, if it holds an old block.

    The hash of the previous block ends with zeros, or has only zeros in the first block. The XOR
    of zeros is the key. Here, these zeros are at 36 to 44.
    """
    return (first[40:44] + first[36:40]).ljust(KEY_BYTES, b"\0")
