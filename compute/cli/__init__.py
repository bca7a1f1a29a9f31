"""The commands `aios learn` and `aios worker`."""

from p2p_aios.system.support import require_support

require_support()
