"""With this folder in PYTHONPATH, a process and its children lack what only Linux has.

AIOS is told that it runs on macOS. Libraries are not, because they would call its kernel. What
their compiled code does is not seen here.
"""

import errno
import os
import resource
import signal
import socket
import sys
import time

NAMES = {
    os: "memfd_ MFD_ pidfd_ P_PIDFD sched_getaff sched_setaff sched_setsched fdatasync O_TMPFILE "
    "O_PATH O_NOATIME posix_fa POSIX_FADV pipe2 eventfd splice copy_file_range getrandom "
    "getxattr setxattr listxattr",
    resource: "prlimit",
    signal: "pidfd_ sigtimedwait sigwaitinfo SIGRT",
    socket: "SO_PEERCRED SO_PASSCRED TCP_USER_TIMEOUT TCP_KEEPIDLE TCP_CORK TCP_QUICKACK MSG_MORE",
    time: "CLOCK_BOOTTIME",
}
"""Beginnings of names."""


class Darwin(type(sys)):
    @property
    def platform(self):
        asker = sys._getframe(1).f_globals.get("__package__") or ""
        return "darwin" if asker.split(".")[0] in ("p2p_aios", "compute", "testnet") else "linux"


def refuse(event, arguments):
    match event, *arguments:
        case "open" | "os.listdir" | "os.scandir", path, *_:
            if f"{path}/".startswith(("/proc/", "/sys/", "/dev/shm/")):
                raise FileNotFoundError(errno.ENOENT, "only on Linux", path)
        case "ctypes.dlsym", _, "memfd_create" | "prctl" | "adjtimex" as name:
            raise AttributeError(name)
        case "resource.setrlimit", resource.RLIMIT_AS, _:
            raise ValueError("current limit exceeds maximum limit")
        case "socket.bind" | "socket.connect", _, address if address[:1] in ("\0", b"\0"):
            raise FileNotFoundError(errno.ENOENT, "no abstract sockets")


for module, beginnings in NAMES.items():
    for name in dir(module):
        if name.startswith(tuple(beginnings.split())):
            delattr(module, name)
for module in (os, socket):
    module.__all__ = [name for name in module.__all__ if hasattr(module, name)]
sys.modules["pyeclib"] = None
del sys.platform  # Or else Python would soon read it past the property.
sys.__class__ = Darwin
sys.addaudithook(refuse)
