"""Reads files that people write: with a size limit, as text, JSON or TOML without repeated names.

The caller turns the exceptions of this module into errors with a code of its own.

The messages repeat nothing of a file except names of fields, because a damaged file may contain a
key or a token. They also do not repeat a file name that may itself be a secret.
"""

import json
import os
import re
import select
import stat
import tomllib
from collections import Counter
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import IO, Any, Final

from p2p_aios.system.refusal import reason

PIPE_WAIT_S: Final = 60.0
"""Longest time to wait for data from a pipe. Its writer may first ask for a passphrase."""
NAME_CHARS_MAX: Final = 31
"""Longest name that a message repeats, unless it has a file extension. Secrets are longer."""
_CHUNK_BYTES: Final = 1 << 20
_ENDING: Final = re.compile(r"\.[A-Za-z0-9]{1,5}")
_WORD: Final = re.compile(r"[A-Za-z]+([-_.][A-Za-z]+)*[0-9]{0,2}")


class FileMissing(Exception):
    """There is no file with this name."""


class FileUnreadable(Exception):
    """The file cannot be read."""


class FileMalformed(Exception):
    """The file can be read, but its content is wrong."""


def read_file(
    path: Path,
    bytes_max: int,
    check: Callable[[os.stat_result], None] | None = None,
    *,
    is_line: bool = False,
) -> bytes:
    """All bytes of a file or a pipe. The time and the memory that this takes are limited.

    check: gets the status of the open file before it is read, so that nobody can replace the file
    in between. is_line: read only the first line, with its end.

    Raises FileMissing, FileUnreadable, and FileMalformed if there are more than `bytes_max` bytes.
    """
    handle, status = _open(path)
    try:
        if check is not None:
            check(status)
        data = _read(handle, bytes_max + 1, not stat.S_ISREG(status.st_mode), is_line)
    except OSError as error:
        raise FileUnreadable(f"cannot read {shown(path)}: {reason(error)}") from None
    finally:
        os.close(handle)
    if is_line:
        data = b"".join(data.partition(b"\n")[:2])
    if len(data) > bytes_max:
        raise FileMalformed(f"it is larger than {bytes_max} bytes")
    return data


def open_regular(path: Path) -> IO[bytes]:
    """Open a regular file, not a pipe. The caller closes it.

    Raises FileMissing, FileUnreadable.
    """
    handle, status = _open(path)
    if not stat.S_ISREG(status.st_mode):
        os.close(handle)
        raise FileUnreadable(f"cannot read {shown(path)}: it is a pipe or a device, not a file")
    return os.fdopen(handle, "rb")


def find_dangling(path: Path) -> Path | None:
    """A symbolic link in `path` whose target does not exist, e.g. on a disk that is not mounted.

    If a program tries to create such a folder, the system only reports that it exists.
    """
    links = (each for each in (path, *path.parents) if each.is_symlink())
    return next((each for each in links if not os.path.exists(each)), None)


def _open(path: Path) -> tuple[int, os.stat_result]:
    """Open a file and return (handle, status). Raises FileMissing, FileUnreadable."""
    try:
        # Without O_NONBLOCK, opening a pipe without a writer would never end.
        handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        if os.path.lexists(path):
            # This is not a missing file: otherwise settings would be silently ignored.
            raise FileUnreadable(f"{shown(path)} is a link to a file that does not exist") from None
        raise FileMissing(absence(path)) from None
    except OSError as error:
        raise FileUnreadable(f"cannot read {shown(path)}: {reason(error)}") from None
    except ValueError:
        raise FileUnreadable("cannot read a file whose name contains a zero byte") from None
    status = os.fstat(handle)
    if stat.S_ISDIR(status.st_mode):
        os.close(handle)
        raise FileUnreadable(f"cannot read {shown(path)}: it is a folder, not a file")
    return handle, status


def shown(path: Path, *, is_secret: bool = False) -> str:
    """The path for a message. If the name may be a secret, only its folder is shown.

    Users sometimes give a key itself instead of its file.
    """
    is_plain = len(path.name) <= NAME_CHARS_MAX or _ENDING.fullmatch(path.suffix)
    if not is_secret and is_plain and path.name.isprintable() and os.path.isdir(path.parent):
        return str(path)
    folder = next((each for each in path.parents if os.path.isdir(each)), Path())
    return f"the file with that name in {folder.absolute()}"


def absence(path: Path, *, is_secret: bool = False) -> str:
    """A message that there is no such file."""
    return f"there is no file {shown(path, is_secret=is_secret).removeprefix('the file ')}"


def shown_name(name: str) -> str:
    """A name from a file for a message, or only its length if it may be a secret."""
    is_plain = len(name) <= NAME_CHARS_MAX and _WORD.fullmatch(name)
    return name if is_plain else f"name with {len(name)} characters"


def _read(handle: int, length: int, is_stream: bool, is_line: bool) -> bytes:
    """Read at most `length` bytes, or up to the end of the file or line."""
    watch = select.poll()
    watch.register(handle, select.POLLIN)
    data = bytearray()
    while len(data) < length and not (is_line and b"\n" in data):
        if is_stream and not watch.poll(PIPE_WAIT_S * 1000):
            raise TimeoutError(0, f"it delivered no data within {PIPE_WAIT_S:g} s")
        part = os.read(handle, min(_CHUNK_BYTES, length - len(data)))
        if not part:
            break
        data += part
    return bytes(data)


def decode_text(data: bytes) -> str:
    """Decode UTF-8, with or without a byte order mark. Raises FileMalformed."""
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError:
        pass
    raise FileMalformed("it is not UTF-8 text; save it as UTF-8")


def parse_json(text: str, parse_float: Callable[[str], Any] = Decimal) -> Any:
    """Parse a JSON text. A name that an object has twice is an error.

    Raises FileMalformed.
    """
    try:
        return json.loads(
            text,
            parse_float=parse_float,
            parse_constant=_refuse_constant,
            object_pairs_hook=_object_of,
        )
    except json.JSONDecodeError as error:
        why = f"it is not JSON: line {error.lineno}, column {error.colno}: {error.msg}"
    except ValueError, ArithmeticError:
        why = "it is not JSON: a number is too long"
    except RecursionError:
        why = "it is not JSON: it is nested too deeply"
    raise FileMalformed(why)


def read_json(path: Path, bytes_max: int) -> Any:
    """Read and parse a JSON file. Raises as `read_file`, `decode_text` and `parse_json`."""
    return parse_json(decode_text(read_file(path, bytes_max)))


def read_toml(path: Path, bytes_max: int) -> dict[str, Any]:
    """Read and parse a TOML file. Raises as `read_file`, `decode_text` and `parse_toml`."""
    return parse_toml(decode_text(read_file(path, bytes_max)))


def _object_of(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    value = dict(pairs)
    if len(value) < len(pairs):
        counts = Counter(name for name, _ in pairs)
        repeated = next(name for name, count in counts.items() if count > 1)
        raise FileMalformed(f"{shown_name(repeated)} appears twice; keep one")
    return value


def _refuse_constant(name: str) -> Any:
    raise FileMalformed(f"{name} is not a number")


def parse_toml(text: str, parse_float: Callable[[str], Any] = float) -> dict[str, Any]:
    """Parse a TOML text. Raises FileMalformed with the number of the wrong line."""
    try:
        return tomllib.loads(text, parse_float=parse_float)
    except tomllib.TOMLDecodeError as error:
        # Its own message may repeat a part of the file.
        where = f"line {error.lineno}, column {error.colno}"
        why = f"it is not TOML at {where}: write `name = value` once, and text in double quotes"
    except ValueError, ArithmeticError:
        why = "it is not TOML: a number is too long"
    except RecursionError:
        why = "it is not TOML: it is nested too deeply"
    raise FileMalformed(why)
