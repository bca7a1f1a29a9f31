"""A hospital's proxy: Debian's squid, with a password, that alone knows the names of the nodes."""

import os
import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from urllib.parse import quote

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment

SQUID: Final = shutil.which("squid") or shutil.which("/usr/sbin/squid")
LOGIN: Final = f"clinic:{quote('open@sesame/1%', safe='')}"
START_S_MAX: Final = 60
_PASSWORDS: Final = "clinic:$apr1$aiostest$f8ArPy0YxRPM.cZvHQAT/0\n"
_SETTINGS: Final = """\
auth_param basic program /usr/lib/squid/basic_ncsa_auth passwords
acl staff proxy_auth REQUIRED
http_access deny !nodes
http_access deny !staff
http_access allow all
hosts_file hosts
visible_hostname proxy.test
udp_incoming_address 127.0.0.1
pinger_enable off
pid_filename none
access_log none
cache_log /dev/null
max_filedescriptors 1024
shutdown_lifetime 0 seconds
"""


@asynccontextmanager
async def open_squid(
    settings: str, hosts: Mapping[str, str], files: Sequence[Path] = (), enter: Sequence[str] = ()
) -> AsyncIterator[None]:
    """Run squid. It lets `LOGIN` reach only `hosts`, which maps names to addresses.

    settings: with `http_port`; they can name `files` without a folder. enter: the beginning of a
    command that runs in a namespace. Raises Unavailable(`testnet_stuck`).
    """
    with TemporaryDirectory() as name:
        (folder := Path(name)).chmod(0o755)  # squid of root becomes another user
        for file, text in {
            "squid.conf": f"acl nodes dstdomain -n {' '.join(hosts)}\n{settings}\n{_SETTINGS}",
            "hosts": "".join(f"{address} {host}\n" for host, address in hosts.items()),
            "passwords": _PASSWORDS,
            **{each.name: each.read_text() for each in files},
        }.items():
            (folder / file).write_text(text)
            (folder / file).chmod(0o644)
        command = [*enter, str(SQUID), "-N", "-d1", "-n", f"aios{os.urandom(4).hex()}"]
        with (log := folder / "log").open("wb") as output:
            child = await trio.lowlevel.open_process(
                [*command, "-f", "squid.conf"], stderr=output, cwd=folder, env=child_environment()
            )
        try:
            deadline_s = trio.current_time() + START_S_MAX
            while "Accepting" not in (said := log.read_text()):
                if child.returncode is not None or trio.current_time() > deadline_s:
                    raise Unavailable("testnet_stuck", f"squid does not start: {said[-500:]}")
                await trio.sleep(0.05)
            yield
        finally:
            child.terminate()
            with trio.CancelScope(shield=True):
                await child.wait()
