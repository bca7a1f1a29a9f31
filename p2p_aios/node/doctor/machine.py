"""The checks of `aios doctor` on this machine. Each returns a finding and what to do."""

import ctypes
import os
import re
import resource
import shutil
import socket
import stat
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from importlib import metadata
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement

from p2p_aios.crypto.keystore import is_encrypted, load_keystore
from p2p_aios.crypto.publichalf import names_its_key_file, read_public_half
from p2p_aios.documents import shown
from p2p_aios.errors import Invalid
from p2p_aios.node.diagnosis.abilities import NO_SANDBOX
from p2p_aios.rpc.http.tls import ServerCertificate
from p2p_aios.system.refusal import reason
from p2p_aios.system.sandbox.callfilter import is_available
from p2p_aios.system.support import is_linux
from p2p_aios.types.views import NodeProblem

FREE_BYTES_LEAST: Final = 256 << 20
"""With less free space, a node stops soon."""
FREE_BYTES_GOOD: Final = 4 << 30
FILES_LEAST: Final = 1024
"""Open files that a node with all its peers and clients needs."""
RENEW_BEFORE: Final = timedelta(days=14)
DIAL_S_MAX: Final = 2.0
COMPILERS: Final = ("cc", "gcc", "clang")
DISTRIBUTION: Final = "p2p-aios"
RAY_PROCESSES: Final = ("gcs_server", "raylet")
_TIME_ERROR: Final = 5
"""Answer of adjtimex if no program keeps the clock right (Linux, timex.h)."""


@dataclass(frozen=True, slots=True)
class Finding:
    subject: str
    state: str
    """`ok`, `warning` (it works, but may stop working) or `fault` (it does not work)."""
    detail: str
    remedy: str | None = None
    """What to do, or None if there is no problem."""


def finding_of(problem: NodeProblem, subject: str = "node") -> Finding:
    state = "fault" if problem.is_fatal else "warning"
    if problem.code == "clock_wrong":  # the node still serves, but its operator has to act
        subject, state = "clock", "fault"
    return Finding(subject, state, f"{problem.code}: {problem.message}", problem.remedy)


def check_packages(distribution: str = DISTRIBUTION) -> Iterator[Finding]:
    """Check that the installed packages have versions that AIOS supports."""
    python = ".".join(map(str, sys.version_info[:3]))
    try:
        needs = [*map(Requirement, metadata.requires(distribution) or ())]
    except metadata.PackageNotFoundError:
        yield Finding("packages", "fault", "AIOS is not installed", "in its source: uv sync")
        return
    wanted = {
        need.name: need.specifier for need in needs if not need.marker or need.marker.evaluate()
    }
    found = {name: _version(name) for name in sorted(wanted)}
    wrong = [
        f"{name} {version or 'missing'}, not {str(wanted[name]).removeprefix('==')}"
        for name, version in found.items()
        if version is None or not wanted[name].contains(version, prereleases=True)
    ]
    detail = f"Python {python}, Ray {_version('ray')}, {len(found)} packages in supported versions"
    if not wrong:
        yield Finding("packages", "ok", detail)
        return
    is_fault = None in found.values()
    remedy = "install AIOS again, in its source: uv sync, or pip install ./.ci/coincurve ."
    yield Finding("packages", "fault" if is_fault else "warning", "; ".join(wrong), remedy)


def check_disk(folder: Path) -> Finding:
    """Check the free space on the disk of a folder."""
    while not folder.exists():
        folder = folder.parent
    free = shutil.disk_usage(folder).free
    detail = f"{free / (1 << 30):.1f} GiB free at {folder}"
    if free >= FREE_BYTES_GOOD:
        return Finding("disk", "ok", detail)
    remedy = (
        "free some space: the lines `space` say what takes it; for a node, move `data` to another "
        "disk, or lower keep_history_days, keep_blocks, blob_quota_bytes or round_quota_bytes"
    )
    return Finding("disk", "fault" if free < FREE_BYTES_LEAST else "warning", detail, remedy)


def check_files() -> Finding:
    """Check how many files and connections a process may have open."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    detail = f"a process may open {limit} files"
    if limit == resource.RLIM_INFINITY or limit >= FILES_LEAST:
        return Finding("files", "ok", detail)
    return Finding("files", "warning", detail, f"ulimit -n {4 * FILES_LEAST}")


def check_clock() -> Iterator[Finding]:
    """Check that a program keeps the clock right. Validators need clocks that agree to 250 ms."""
    adjust = getattr(ctypes.CDLL(None), "adjtimex", None)
    if adjust is None:
        return
    # `modes` = 0: nothing is changed. The structure has 208 bytes on 64-bit Linux.
    state = adjust(ctypes.create_string_buffer(512))
    if state == _TIME_ERROR:
        yield Finding(
            "clock",
            "warning",
            "no program keeps the clock of this machine right",
            "start chrony, systemd-timesyncd or ntpd; validators need one of them",
        )
    elif state >= 0:
        yield Finding("clock", "ok", "synchronized")


def check_sandbox() -> Finding:
    """Check that programs can be fenced that read the files of others."""
    if is_available():
        return Finding("sandbox", "ok", "seccomp fences programs that read the files of others")
    return Finding(
        "sandbox",
        "warning",
        "this machine cannot fence programs that read the files of others: a validator here does "
        "not check data cards, and a contributor cannot train with datasets",
        NO_SANDBOX.remedy,
    )


def check_port(name: str, host: str, port: int) -> Finding:
    """Check that a node can use this port."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    place = f"{name} port {port} at {host}"
    try:
        with socket.socket(family, socket.SOCK_STREAM) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind((host, port))
            listener.listen(1)
    except OSError as error:
        remedy = f"choose another {name} port in node.toml, or stop the program that uses it"
        return Finding("ports", "fault", f"{place}: {reason(error)}", remedy)
    return Finding("ports", "ok", f"{place} is free")


def check_dial(subject: str, host: str, port: int, remedy: str) -> Finding:
    """Check that a program listens at this address."""
    place = f"{host}:{port}"
    try:
        socket.create_connection((host, port), DIAL_S_MAX).close()
    except OSError as error:
        why = error.strerror or "it did not answer in time"
        return Finding(subject, "warning", f"{place} cannot be reached: {why}", remedy)
    return Finding(subject, "ok", f"{place} answers")


def check_ray_head(address: str, token_file: Path | None) -> Iterator[Finding]:
    """Check the head of a Ray cluster (`host:port`), and the token for it."""
    host, _, port = address.rpartition(":")
    if not port.isdecimal() or int(port) > 65535:
        yield Finding("ray head", "fault", f"{address!r} is not HOST:PORT", "correct the address")
        return
    remedy = "check the address, or start a head: aios worker head, or aios testnet up"
    yield check_dial("ray head", host, int(port), remedy)
    if token_file is None or not os.access(token_file, os.R_OK):
        detail = "no token is set" if token_file is None else f"cannot read {shown(token_file)}"
        remedy = (
            "copy the token file of `aios worker head`, and set AIOS_RAY_TOKEN_FILE to its path"
        )
        yield Finding("ray head", "fault", detail, remedy)


def check_certificate(certificate: Path, key: Path | None) -> Finding:
    """Check the certificate with which a node serves TLS."""
    try:
        found = ServerCertificate(certificate, key)
    except Invalid as fault:
        return Finding("tls", "fault", fault.message, "correct rpc.tls_certificate or rpc.tls_key")
    detail = f"{certificate} is valid until {found.expires:%Y-%m-%d}"
    if found.expires > datetime.now(UTC) + RENEW_BEFORE:
        return Finding("tls", "ok", detail)
    return Finding("tls", "fault" if found.is_expired else "warning", detail, "renew it")


def check_compiler() -> Finding:
    """Check for a C compiler. Packages without a wheel for this machine need one."""
    found = next((path for name in COMPILERS if (path := shutil.which(name))), None)
    if found:
        return Finding("compiler", "ok", found)
    remedy = "you need one only if a package must be built: apt-get install gcc"
    return Finding("compiler", "warning", "no C compiler", remedy)


def check_keys(folder: Path, profile_key: str | None = None) -> Iterator[Finding]:
    """Check that the user's keys are encrypted, and that nobody else can read them."""
    keys = sorted(folder.glob("*.pem")) if folder.is_dir() else []
    if profile_key and os.path.isfile(profile_key) and Path(profile_key) not in keys:
        keys.append(Path(profile_key))  # A founder's key is in the folder of its node.
    if not keys:
        yield Finding(
            "keys", "warning", f"there is no key in {folder}", "aios init, or aios key new"
        )
    for key in keys:
        if stat.S_IMODE(key.stat().st_mode) & 0o077:
            mode = stat.S_IMODE(key.stat().st_mode)
            yield Finding("keys", "fault", f"{key} has mode {mode:o}", f"chmod 600 {key}")
        elif key.parent != folder:
            yield Finding("keys", "ok", f"your profile signs with {key}, which only you can read")
        elif not key.with_suffix(".pub").exists():
            remedy = f"aios key export-public {key.stem}"
            yield Finding("keys", "warning", f"the .pub file of {key} is missing", remedy)
        else:
            yield _check_encryption(key)


def _check_encryption(key: Path) -> Finding:
    try:
        if is_encrypted(key):
            read_public_half(key)
            if not names_its_key_file(key):
                detail = f"{key.stem}: encrypted, but its .pub file does not name its key file"
                remedy = f"delete {key.stem}.pub, then run `aios key export-public {key.stem}`"
                return Finding("keys", "warning", detail, remedy)
            return Finding("keys", "ok", f"{key.stem}: encrypted, and only you can read it")
        load_keystore(key, None)
    except Invalid as fault:
        if fault.code.startswith("public_key_"):
            remedy = f"aios key export-public {key.stem}"
            return Finding("keys", "fault", fault.message, remedy)
        return Finding("keys", "fault", f"{key}: {fault.message}", "restore it from a backup")
    remedy = "use it only for test coins; `aios key new` creates encrypted keys"
    return Finding("keys", "warning", f"{key.stem}: not encrypted", remedy)


def check_leftovers(processes: Path = Path("/proc")) -> Iterator[Finding]:
    """Find Ray processes whose parent is gone, for example after `kill -9` of a Ray head."""
    if not is_linux():
        return
    orphans = [found for folder in processes.glob("[0-9]*") if (found := _orphan(folder))]
    for pid, name in sorted(orphans):
        detail = f"the parent of {name} (process {pid}) is gone"
        yield Finding(
            "leftovers",
            "warning",
            detail,
            f"if it belongs to no testnet or worker of yours: kill {pid}",
        )
    if not orphans:
        yield Finding("leftovers", "ok", "no Ray process without a parent")


def _orphan(folder: Path) -> tuple[int, str] | None:
    try:
        if folder.stat().st_uid != os.getuid():
            return None
        status = (folder / "status").read_text()
        program = (folder / "cmdline").read_bytes().partition(b"\0")[0].decode(errors="replace")
    except OSError:
        # The process has ended.
        return None
    name = Path(program).name
    is_orphan = re.search(r"^PPid:\s+1$", status, re.M) is not None
    return (int(folder.name), name) if is_orphan and name in RAY_PROCESSES else None


def _version(name: str) -> str | None:
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        return None
