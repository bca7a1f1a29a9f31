"""Refuses the parts of AIOS that need Linux on other systems."""

import sys
from typing import Final

from p2p_aios.errors import Invalid

SYSTEMS: Final = {"darwin": "macOS", "win32": "Windows", "cygwin": "Windows"}


def require_linux(what: str, instead: str = "use a container or a virtual machine") -> None:
    """Raises Invalid(`system_unsupported`)."""
    if not is_linux():
        name = SYSTEMS.get(sys.platform, sys.platform)
        raise Invalid("system_unsupported", f"{what} needs Linux, and this is {name}: {instead}")


def is_linux() -> bool:
    return sys.platform == "linux"
