"""Refuses systems on which the programs of AIOS cannot run.

The packages with programs call `require_support` before they import anything else, because these
imports would crash. So this module needs only the standard library, and old Pythons can read it.
"""

from __future__ import annotations

import os
import re
import sys

PYTHONS = ((3, 11), (3, 12), (3, 13))
GLIBC_MIN = (2, 28)
"""The wheels of pyarrow and cbor2 need it."""
LINUX_MIN = (3, 17)
"""The first with memfd_create and getrandom."""
SYSTEMS = {"darwin": "macOS", "win32": "Windows", "cygwin": "Windows"}


def require_support() -> None:
    """End the program with status 1 and a message like all others of `aios`, if it cannot run."""
    message = find_obstacle()
    if message is None:
        return
    code = "system_unsupported"
    if "--json" in sys.argv:
        import json

        print(json.dumps({"error": {"code": code, "message": message}}))
        sys.exit(1)
    sys.exit(f"error [{code}]: {message}")


def find_obstacle() -> str | None:
    """One sentence that says why AIOS cannot run here. None if it can."""
    system: str = sys.platform
    if system != "linux":
        name = SYSTEMS.get(system, system)
        return f"AIOS needs Linux, and this is {name}: use a virtual machine, a container or WSL 2"
    if sys.version_info[:2] not in PYTHONS:
        wanted = f"{_dotted(PYTHONS[0])} to {_dotted(PYTHONS[-1])}"
        return f"AIOS needs Python {wanted}, and this is Python {_dotted(sys.version_info[:2])}"
    glibc = _find_glibc()
    if glibc < GLIBC_MIN:
        here = f"glibc {_dotted(glibc)}" if glibc else "another C library, such as Alpine's musl"
        return f"AIOS needs glibc {_dotted(GLIBC_MIN)} or newer, and this system has {here}"
    kernel = _read_version(os.uname().release)
    if kernel and kernel < LINUX_MIN:
        return f"AIOS needs Linux {_dotted(LINUX_MIN)} or newer, and this is {_dotted(kernel)}"
    return None


def _find_glibc() -> tuple[int, ...]:
    """Its version. Empty with another C library."""
    try:
        return _read_version(os.confstr("CS_GNU_LIBC_VERSION") or "")
    except (ValueError, OSError):
        return ()


def _read_version(text: str) -> tuple[int, ...]:
    numbers = re.search(r"(\d+)\.(\d+)", text)
    return tuple(map(int, numbers.groups())) if numbers else ()


def _dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))
