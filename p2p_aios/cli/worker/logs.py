"""The log of a contributor's process."""

import logging

from p2p_aios.system.terminal import PlainFormatter, start_log


def log_to_stderr() -> None:
    start_log(PlainFormatter("%(asctime)s %(name)s %(message)s"))
    # Otherwise there would be one line for each request to a node.
    logging.getLogger("httpx").setLevel(logging.WARNING)
