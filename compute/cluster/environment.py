"""Environment variables, folders and addresses for the processes of a Ray cluster."""

import hashlib
import os
import re
import secrets
import socket
import stat
from collections.abc import MutableMapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from compute.cluster.encryption import forget_credentials
from p2p_aios.codec.url import is_loopback
from p2p_aios.documents import shown
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.children import SECRET_VARIABLES
from p2p_aios.system.files import write_new
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.refusal import attempting, reason

NAMESPACE: Final = "aios"
"""Ray namespace of all drivers and actors of AIOS."""
AGENT_SOCKET: Final = "AIOS_AGENT_SOCKET"
"""Environment variable with the socket of the agent, for the contributor's actor."""
TEMPORARY_FOLDER: Final = "AIOS_RAY_FOLDER"
"""Environment variable with the folder of a `ray start`. All its processes have it, so that they
can be found after a crash."""
CONTRIBUTOR_LABEL: Final = "aios.io/contributor"
"""Ray label of a raylet, with the address of its contributor."""
ROLE_LABEL: Final = "aios.io/role"
"""Ray label of the machines of the cluster's owner: `head`, or `owner` if it was attached."""
LEAN_START: Final = "AIOS_RAY_LEAN"
"""Environment variable with which a testnet leaves out all of Ray that AIOS does not need."""
CLOSED_START: Final = "AIOS_RAY_CLOSED"
"""Environment variable that decides in place of the address, with 0 or 1. See `is_closed`."""
LOCALHOST: Final = "127.0.0.1"
"""The only address with which Ray does not listen on all interfaces."""
AUTO_ADDRESS: Final = "auto"
"""In place of a machine's address: the one that leads to its head, or for a head to its node."""
ACTOR_PREFIX: Final = "contributor:"
RAY_SETTINGS: Final = {
    "RAY_AUTH_MODE": "token",
    # Ray otherwise packs the working folder and starts each worker through uv: 11 s, or never.
    "RAY_ENABLE_UV_RUN_RUNTIME_ENV": "0",
    # Otherwise, all machines would need the same Python down to the last number of its version.
    "RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL": "minor",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_gcs_rpc_server_reconnect_timeout_s": "5",
    # If the head is back within these 5 s, a raylet would else notice only after a minute.
    "RAY_raylet_liveness_self_check_interval_ms": "3000",
    "RAY_enable_metrics_collection": "0",
    # Otherwise each driver makes Ray start an idle worker for each core.
    "RAY_prestart_worker_first_driver": "0",
    "RAY_enable_worker_prestart": "0",
}
LOG_SETTINGS: Final = {
    "RAY_ROTATION_MAX_BYTES": str(1 << 20),
    "RAY_ROTATION_BACKUP_COUNT": "1",
    # Otherwise each process writes all its counters into its log every minute. With -1, which
    # stops that in a raylet, the head writes them without any pause.
    "RAY_event_stats_print_interval_ms": str(86_400_000),
    # The log monitor would keep the files of a hundred ended workers open, also after they are
    # deleted. So it opens one file at a time, and reads all new lines before it closes the file.
    "RAY_LOG_MONITOR_MAX_OPEN_FILES": "1",
    "RAY_LOG_MONITOR_NUM_LINES_TO_READ": str(1 << 20),
}
"""The user's environment can change them."""
_LOADS_CODE: Final = re.compile(r"RAY_\w*(HOOK|PLUGINS)")
"""Variables that make Ray load other modules. They are removed, too."""
TOKEN_BYTES_MAX: Final = 1024
_TOKEN: Final = re.compile(rb"[!-~]{1,%d}" % TOKEN_BYTES_MAX)
_TOKEN_BYTES: Final = 32
RAY_SUBFOLDER: Final = "r"
"""Subfolder for Ray. Ray lets everybody read this subfolder, but the folder above stays private."""
_CLAIM: Final = "deleted-at-the-end"
"""Name of a file that marks a folder which may be deleted at the end."""


def actor_name(contributor: str) -> str:
    """Ray name of a contributor's actor. contributor: its address in text form."""
    return ACTOR_PREFIX + contributor


def resource_of(contributor: str) -> str:
    """Ray resource that only the machine of this contributor has."""
    return f"aios:{contributor}"


def is_lean_start() -> bool:
    return os.environ.get(LEAN_START) == "1"


def is_closed(node_ip: str) -> bool:
    """Whether the Ray of a machine with this address listens only on loopback."""
    chosen = os.environ.get(CLOSED_START)
    return chosen == "1" if chosen in ("0", "1") else is_loopback(node_ip)


def machine_address(ray_address: str, node_name: str) -> str:
    """The address that a raylet was given. A closed one has that only as its name."""
    return node_name if ray_address == LOCALHOST and is_loopback(node_name) else ray_address


def set_environment(variables: MutableMapping[str, str], token_file: Path | None) -> None:
    """Set the variables for a process that will import ray or numpy, and for its children.

    Secrets are removed, because every member of a cluster can read the environment of its workers.
    Without `token_file`, Ray looks for the token in its own places.
    """
    variables.update(RAY_SETTINGS | ONE_THREAD)
    forget_credentials(variables)
    for name, value in LOG_SETTINGS.items():
        variables.setdefault(name, value)
    if token_file is not None:
        variables["RAY_AUTH_TOKEN_PATH"] = str(token_file.absolute())
        variables.pop("RAY_AUTH_TOKEN", None)
    loading = [name for name in variables if _LOADS_CODE.fullmatch(name)]
    for name in ("RAY_ADDRESS", *SECRET_VARIABLES, *loading):
        variables.pop(name, None)


def check_token(path: Path) -> None:
    """Raises Unavailable(`ray_token_missing`), Invalid: `ray_token_exposed`, `ray_token_malformed`.

    With a damaged token, Ray would only write a message to its log, and wait forever.
    """
    if not path.is_file() or not path.stat().st_size:
        raise Unavailable(
            "ray_token_missing",
            f"there is no cluster token in {shown(path)}; copy it from the head",
        )
    if path.stat().st_mode & 0o077:
        raise Invalid(
            "ray_token_exposed",
            f"other users of this machine can read {path}, and could run code on the whole cluster;"
            f" run: chmod 600 {path}",
        )
    read_token(path)


def read_token(path: Path) -> bytes:
    """Raises Invalid(`ray_token_malformed`), and OSError."""
    with path.open("rb") as file:
        return parse_token(file.read(TOKEN_BYTES_MAX + 1), path)


def parse_token(text: bytes, place: Path | str) -> bytes:
    """Raises Invalid(`ray_token_malformed`)."""
    if not _TOKEN.fullmatch(text.strip()):
        raise Invalid(
            "ray_token_malformed", f"{place} is not a cluster token; copy the file from the head"
        )
    return text.strip()


def ensure_token(path: Path) -> None:
    """Create a cluster token at `path` with mode 0600, if there is none.

    Raises Invalid(`ray_token_exposed`).
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    if not path.exists():
        with suppress(FileExistsError):
            write_new(path, secrets.token_hex(_TOKEN_BYTES).encode())
    check_token(path)


def short_folder(folder: Path) -> Path:
    """A private folder with a short path, for Ray and its sockets. It is created if necessary.

    The path of a Unix socket can have at most 107 bytes, and Ray uses several subfolders. So the
    folder is in /tmp, with a name that is calculated from `folder`. Raises Invalid(`folder_unsafe`)
    if somebody else owns it, and Unavailable(`folder_unwritable`).
    """
    name = hashlib.sha256(str(folder.absolute()).encode()).hexdigest()[:10]
    short = Path("/tmp") / f"aios-{os.getuid()}-{name}"
    _make_private(short)
    _check_private(short)
    return short


def claim_folder(folder: Path) -> None:
    """Create or take a folder for Ray's files. The whole folder is deleted at the end.

    So an existing folder must be empty, or marked by an earlier call. Otherwise raises
    Invalid(`folder_unsafe`). Also raises Unavailable(`folder_unwritable`).
    """
    _make_private(folder)
    _check_private(folder)
    if not (folder / _CLAIM).exists() and any(folder.iterdir()):
        raise Invalid(
            "folder_unsafe",
            f"{folder} contains other files, and would be deleted at the end; use an empty folder",
        )
    (folder / _CLAIM).touch()


def _make_private(folder: Path) -> None:
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise Unavailable(
            "folder_unwritable",
            f"cannot create {folder} for Ray: {reason(error)}; choose another with --ray-folder",
        ) from None


def _check_private(folder: Path) -> None:
    found = folder.lstat()
    if found.st_uid == os.getuid() and (folder / _CLAIM).exists():
        # A claim here means that Ray itself has used this folder, and Ray opens it to everybody.
        folder.chmod(0o700)
        found = folder.lstat()
    if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.getuid() or found.st_mode & 0o077:
        raise Invalid("folder_unsafe", f"{folder} is not a private folder of yours; remove it")


def parse_host_port(address: str) -> tuple[str, int]:
    """Raises Invalid(`address_malformed`)."""
    host, _, port = address.rpartition(":")
    if ":" in host:
        raise Invalid(
            "address_malformed", f"{address!r} is an IPv6 address; the Ray cluster needs IPv4"
        )
    if not host or not port.isdecimal() or not 0 < int(port) < 65536:
        raise Invalid("address_malformed", f"{address!r} is not host:port, e.g. 127.0.0.2:6379")
    return host, int(port)


def is_raylet_up(folder: Path) -> bool:
    """Whether a raylet with this Ray folder accepts drivers."""
    sockets = (folder / RAY_SUBFOLDER).glob("session_2*/sockets/raylet*")
    return any(map(_accepts, sockets))


def _accepts(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(str(path))
        except OSError:
            return False
        return True


def is_listening(address: str, timeout_s: float = 1.0) -> bool:
    """Whether a program accepts TCP connections at host:port."""
    try:
        with socket.create_connection(parse_host_port(address), timeout_s):
            return True
    except OSError:
        return False


def address_here(head: str) -> str:
    """Address of this machine in the cluster with the head at host:port.

    If the head has a loopback address, this is the address of the head itself. Raises
    Unavailable(`head_unreachable`).
    """
    host, port = parse_host_port(head)
    with (
        attempting("head_unreachable", f"reach the head at {head}"),
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe,
    ):
        # This sends no packet. It only finds the address that the system would use.
        probe.connect((host, port))
        found, reached = probe.getsockname()[0], probe.getpeername()[0]
    return str(reached if ip_address(reached).is_loopback else found)


def check_host(host: str) -> None:
    if host in (LOCALHOST, "localhost", "0.0.0.0"):
        raise Invalid(
            "address_unjoinable",
            f"Ray replaces {host} by another address; use the address of the machine, or 127.0.0.2 "
            "to 127.0.0.254 if all members are on this machine",
        )
