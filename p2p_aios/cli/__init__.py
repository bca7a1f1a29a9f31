"""`aios`: the command line."""

from p2p_aios.system.support import require_support

require_support()
