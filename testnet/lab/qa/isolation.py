"""Runs a trial in new user, network, process and mount namespaces.

Nothing connects the new network to that of the machine. The trial is process 1 of its namespace.
When it ends, the kernel ends all other processes there, and removes the hosts and their links. It
ends as soon as its standard input closes, so also if this process is killed. A shell outside the
namespaces waits for that, and removes the working folder.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import bare_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.refusal import read_refusal
from p2p_aios.system.terminal import join_lines
from testnet.ensemble.logs import tail
from testnet.lab.qa.results import TrialFindings, TrialOrder

PACKAGES: Final = {
    "unshare": "util-linux",
    "nsenter": "util-linux",
    "mount": "mount",
    "ip": "iproute2",
    "tc": "iproute2",
    "nft": "nftables",
    "ping": "iputils-ping",
}
"""The programs that trials need, and their packages in Debian and Ubuntu."""
UNSHARE: Final = (
    *("unshare", "--user", "--map-root-user", "--net", "--pid", "--mount-proc"),
    *("--fork", "--kill-child"),
)
THEN_REMOVE: Final = ("sh", "-c", '"$@"; status=$?; rm -rf -- "$0"; exit $status')
"""Its arguments are a folder and a command."""
LOG_LINES: Final = 12


def require_namespaces() -> None:
    """Raises Unavailable: `qa_program_missing`, `qa_namespaces_forbidden`."""
    environment = trial_environment()
    missing = [name for name in PACKAGES if not shutil.which(name, path=environment["PATH"])]
    if missing:
        packages = " ".join(sorted({PACKAGES[name] for name in missing}))
        raise Unavailable(
            "qa_program_missing",
            f"{missing[0]} is not installed; on Debian or Ubuntu: sudo apt-get install {packages}",
        )
    probe = subprocess.run(
        (*UNSHARE, "ip", "link", "set", "lo", "up"),
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    if probe.returncode != 0:
        raise Unavailable(
            "qa_namespaces_forbidden",
            f"this system does not let you make namespaces ({probe.stderr.strip()}); ask its "
            "administrator to allow user namespaces, or use a virtual machine",
        )


def run_isolated(order: TrialOrder, tell: Callable[[str], None]) -> TrialFindings:
    """tell: gets each step. Raises Unavailable: `qa_network_refused`, `qa_trial_lost`."""
    log = Path(order.logs) / "trial.txt"
    with log.open("wb") as errors:
        work = mkdtemp(prefix="aios-qa-")
        trial = python_command("testnet.lab.qa", json.dumps(asdict(order)))
        child = subprocess.Popen(
            (*THEN_REMOVE, work, *UNSHARE, *trial),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            cwd=work,
            env=trial_environment() | {"HOME": work, "TMPDIR": work},
            start_new_session=True,  # Ctrl-C must not end the shell
        )
    assert child.stdin is not None
    assert child.stdout is not None
    try:
        for line in child.stdout:
            match json.loads(line):
                case {"step": step}:
                    tell(step)
                case {"refusal": refusal}:
                    raise read_refusal(refusal)
                case {"result": result}:
                    return TrialFindings(**result)
    finally:
        child.stdin.close()
        child.wait()
        child.stdout.close()
    raise Unavailable(
        "qa_trial_lost",
        join_lines(
            f"the trial {order.trial} has ended without a result (status {child.returncode}); "
            f"last lines of {log}:",
            *tail(log, LOG_LINES),
        ),
    )


def trial_environment() -> dict[str, str]:
    """No key, token, profile or proxy of the user gets in. Debian has no sbin in a user's PATH."""
    folders = [*filter(os.path.isabs, os.get_exec_path()), "/usr/sbin", "/sbin"]
    fixed = {"PATH": os.pathsep.join(folders), "TZ": "UTC", "LC_ALL": "C.UTF-8"}
    return bare_environment() | ONE_THREAD | fixed
