"""What the commands do with the processes of a testnet. It does not load the SDK."""

from testnet.ensemble.control import take_down
from testnet.ensemble.logs import find_log, follow_lines, size_of, tail
