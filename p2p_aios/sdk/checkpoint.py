"""Reads and renews a checkpoint: a file with a committee that its owner trusts.

`aios node checkpoint` writes it. Checks of other nodes can start from it.
"""

import json
from contextlib import suppress
from pathlib import Path
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.system.files import replace_file

CHECKPOINT_BYTES_MAX: Final = 1 << 20


def read_checkpoint(path: Path) -> Trusted:
    """Raises Invalid(`checkpoint_malformed`)."""
    try:
        return schema.from_json(Trusted, read_json(path, CHECKPOINT_BYTES_MAX))
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        why = str(fault)
    except Invalid as fault:
        why = fault.message
    raise Invalid("checkpoint_malformed", f"{path} does not contain a committee: {why}")


def encode_checkpoint(trusted: Trusted) -> bytes:
    """The content of a file that `read_checkpoint` reads."""
    return json.dumps(schema.to_json(trusted), indent=1).encode() + b"\n"


def renew_checkpoint(path: Path, trusted: Trusted) -> None:
    """Replace the committee by a newer one that was proven. If the file cannot be written, the old
    one stays."""
    with suppress(OSError):
        replace_file(path, encode_checkpoint(trusted), 0o644)
