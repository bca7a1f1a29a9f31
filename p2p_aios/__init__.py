"""AIOS: the control, memory, input and output units of the whitepaper's Table 1."""

import sys

from p2p_aios.system.clashes import PACKAGES, warn_of_clash

__version__ = "0.13.0"

warn_of_clash()

# A program that `python_command` has started loads its modules before its `main` can set anything.
_start = " ".join(getattr(sys, "orig_argv", ())[1:4]).partition(".")[0]
if _start in [f"-P -m {package}" for package in (__name__, *PACKAGES)]:
    from p2p_aios.system.process import collect_rarely

    collect_rarely()
