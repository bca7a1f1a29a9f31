"""Reads and writes one PEM block (RFC 7468). A file that could be read in two ways is refused.

Error messages repeat nothing of the text, because it may be a secret key.
"""

import base64
import binascii
import re
from typing import Final

from p2p_aios.documents import FileMalformed

_BOUNDARY: Final = re.compile(r"-----(BEGIN|END) ([A-Z0-9 ]{1,40})-----")
_LINE_CHARS: Final = 64


def find_labels(text: str) -> list[str]:
    """Labels of all blocks in a text, in their order."""
    return [label for edge, label in _BOUNDARY.findall(text) if edge == "BEGIN"]


def read_pem(text: str, label: str) -> bytes:
    """Content of the only block, which must have the label `label`.

    There must be no text before or after the block. Raises FileMalformed.
    """
    lines = [line.strip() for line in text.strip().split("\n")]
    labels = find_labels(text)
    if len(labels) > 1:
        raise FileMalformed(f"it contains {len(labels)} keys; keep one")
    if lines[0] != f"-----BEGIN {label}-----":
        raise FileMalformed(f"its first line must be -----BEGIN {label}-----")
    if lines[-1] != f"-----END {label}-----" or len(lines) < 3:
        raise FileMalformed(f"its last line must be -----END {label}-----: a part is missing")
    body = "".join(lines[1:-1])
    inside = _decode(body)
    # Each content has exactly one correct text. Any other text was damaged.
    if inside is None or base64.b64encode(inside).decode() != body:
        raise FileMalformed("some characters are missing, or are not base64")
    return inside


def write_pem(inside: bytes, label: str) -> str:
    """The text of a block, with lines of 64 characters."""
    body = base64.b64encode(inside).decode()
    lines = [body[start : start + _LINE_CHARS] for start in range(0, len(body), _LINE_CHARS)]
    return "\n".join((f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""))


def _decode(body: str) -> bytes | None:
    try:
        return base64.b64decode(body, validate=True)
    except binascii.Error, ValueError:
        return None
