"""AIOS: the control, memory, input and output units of the whitepaper's Table 1."""

from p2p_aios.system.clashes import warn_of_clash

__version__ = "0.14.0"

warn_of_clash()
