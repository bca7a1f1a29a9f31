"""A whole AIOS network on one machine: real processes, faults on demand, the demo, benchmarks."""

from p2p_aios.system.support import require_support

require_support()
