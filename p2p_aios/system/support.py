"""Refuses systems on which the programs of AIOS cannot run.

The packages with programs call `require_support` before they import anything else, because these
imports would crash. So this module needs only the standard library, and old Pythons can read it.
"""

from __future__ import annotations

import os
import re
import sys

PYTHONS = ((3, 14),)
"""Ray has no build for newer ones."""
GLIBC_MIN = (2, 28)
"""The wheels of pyarrow and cbor2 need it."""
LINUX_MIN = (3, 17)
"""The first with memfd_create and getrandom."""
SYSTEMS = {"darwin": "macOS", "win32": "Windows", "cygwin": "Windows"}
ELSEWHERE = "use a container or a virtual machine"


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


def require_linux(what: str, instead: str = ELSEWHERE) -> None:
    """For the parts of AIOS that do not run on macOS. Raises Invalid(`system_unsupported`)."""
    from p2p_aios.errors import Invalid

    if not is_linux():
        raise Invalid("system_unsupported", f"{what} needs Linux, and this is {_name()}: {instead}")


def is_linux() -> bool:
    return sys.platform == "linux"


def find_obstacle() -> str | None:
    """One sentence that says why AIOS cannot run here. None if it can."""
    if sys.platform not in ("linux", "darwin"):
        return f"AIOS needs Linux or macOS, and this is {_name()}: {ELSEWHERE}, such as WSL 2"
    if sys.version_info[:2] not in PYTHONS:
        wanted = " or ".join(map(_dotted, PYTHONS))
        return f"AIOS needs Python {wanted}, and this is Python {_dotted(sys.version_info[:2])}"
    if not is_linux():
        return None
    glibc = _find_glibc()
    if glibc < GLIBC_MIN:
        here = f"glibc {_dotted(glibc)}" if glibc else "another C library, such as Alpine's musl"
        return f"AIOS needs glibc {_dotted(GLIBC_MIN)} or newer, and this system has {here}"
    kernel = _read_version(os.uname().release)
    if kernel and kernel < LINUX_MIN:
        return f"AIOS needs Linux {_dotted(LINUX_MIN)} or newer, and this is {_dotted(kernel)}"
    return None


def _name() -> str:
    return SYSTEMS.get(sys.platform, sys.platform)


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
