"""Writes a self-signed certificate for the RPC of a node."""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from p2p_aios.system.files import replace_file

VALID_DAYS: Final = 3650
CLOCK_SKEW: Final = timedelta(days=1)
"""It is valid since then, also for a client whose clock is late."""


def write_certificate(
    hosts: Sequence[str], file: Path, key: Path, days: int = VALID_DAYS
) -> datetime:
    """Write it and its new key into one folder. Returns when it expires. Raises OSError."""
    # Imported here: most nodes have no certificate.
    from p2p_aios.crypto.certificate import make_certificate

    now = datetime.now(UTC)
    end = now + timedelta(days=days)
    public, secret = make_certificate(hosts, now - CLOCK_SKEW, end)
    file.parent.mkdir(parents=True, exist_ok=True)
    replace_file(key, secret)
    replace_file(file, public, 0o644)
    return end
