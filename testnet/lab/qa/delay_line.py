"""Delays packets where the kernel has no netem: `python -m testnet.lab.qa.delay_line MS`.

The router sends packets into a tun device. This process reads them, and writes each one back after
the delay. It is late when it has to wait for a processor, so trials measure the real round trip.
"""

import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress
from typing import Final

from p2p_aios.system.children import child_environment, python_command

DEVICE: Final = "delay"
TUNSETIFF: Final = 0x400454CA
IFF_TUN: Final = 0x0001
IFF_NO_PI: Final = 0x1000
"""From linux/if_tun.h: bare IP packets."""
PACKET_BYTES_MAX: Final = 1 << 16
WAITING_MAX: Final = 100_000
"""Further packets are lost."""


def start_delay_line(delay_ms: float) -> None:
    """It runs until the trial ends. Returns when it has the device."""
    line = subprocess.Popen(
        python_command("testnet.lab.qa.delay_line", delay_ms),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        env=child_environment(),
        start_new_session=True,  # Linux shares the processors between sessions
    )
    assert line.stdout is not None
    line.stdout.readline()


def _delay_packets(delay_s: float) -> None:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    os.write(sys.stdout.fileno(), b"\n")
    waiting: deque[tuple[float, bytes]] = deque()
    while True:
        pause_s = max(0.0, waiting[0][0] - time.monotonic()) if waiting else None
        if select.select([device], [], [], pause_s)[0]:
            packet = os.read(device, PACKET_BYTES_MAX)
            if len(waiting) < WAITING_MAX:
                waiting.append((time.monotonic() + delay_s, packet))
        while waiting and waiting[0][0] <= time.monotonic():
            with suppress(BlockingIOError):
                os.write(device, waiting.popleft()[1])


if __name__ == "__main__":
    _delay_packets(float(sys.argv[1]) / 1000)
