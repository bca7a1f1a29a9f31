"""Finds the token for a Ray cluster, and checks with its head that it fits. Imports no Ray."""

import os
import subprocess
from enum import Enum, auto
from pathlib import Path

from compute.cluster.encryption import is_encrypted
from compute.cluster.environment import check_token, is_listening, parse_token, read_token
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.system.terminal import warn


class Protection(Enum):
    """How a cluster keeps strangers out."""

    TOKEN = auto()
    """Without TLS. Its head is on this machine."""
    TLS = auto()
    """With the token as well."""


def check_admission(address: str, token_file: Path | None) -> Protection:
    """Ask the head at host:port whether it lets this machine in. Blocks, at worst for 45 s.

    token_file: None takes the token that Ray would, if there is one. Raises as `check_token`,
    Unavailable(`head_unreachable`) and Invalid: `ray_token_refused`, `ray_unprotected`.
    """
    token, place = find_token(token_file)
    if not is_listening(address):
        raise Unavailable("head_unreachable", f"no Ray cluster answers at {address}", Trait.AGAIN)
    command = python_command("compute.cluster.knocking", address)
    answer = subprocess.run(
        command, input=token, capture_output=True, check=False, env=public_environment()
    ).stdout.strip()
    if answer == b"refused" and token:
        raise Invalid(
            "ray_token_refused",
            f"the head at {address} has another token than {place}; copy it from the head again",
        )
    if answer == b"refused":
        raise Unavailable(
            "ray_token_missing",
            f"the Ray cluster at {address} needs its token: --ray-token-file, or $RAY_AUTH_TOKEN",
        )
    if answer == b"plain":
        raise _unencrypted(address)
    if answer == b"open":
        raise Invalid(
            "ray_unprotected",
            f"the Ray cluster at {address} has no authentication, so anybody could run code "
            "beside your data; start its head with `aios worker head`, or with RAY_AUTH_MODE=token",
        )
    found = {b"accepted": Protection.TOKEN, b"encrypted": Protection.TLS}
    if answer not in found:
        why = f"the program at {address} does not answer as the head of a Ray cluster"
        raise Unavailable("head_unreachable", why, Trait.AGAIN)
    return found[answer]


def check_protection(address: str, token_file: Path) -> None:
    """As `check_admission`, for a raylet or gateway. The head must be protected as ours are."""
    if check_admission(address, token_file) is Protection.TOKEN and is_encrypted(address):
        raise _unencrypted(address)


def check_own_cluster(address: str, token_file: Path | None) -> None:
    """As `check_admission`, for `--ray`. It also tells the user if others can read the token."""
    check_admission(address, token_file)
    _, place = find_token(token_file)
    if isinstance(place, Path) and place.stat().st_mode & 0o077:
        warn(f"warning: other users may read the token of the cluster; run: chmod 600 {place}")


def find_token(token_file: Path | None) -> tuple[bytes, Path | str]:
    """The token, which is empty if there is none, and where it is from. The order is Ray's."""
    if token_file is not None:
        check_token(token_file)
    elif token := os.environ.get("RAY_AUTH_TOKEN"):
        return parse_token(os.fsencode(token), "$RAY_AUTH_TOKEN"), "$RAY_AUTH_TOKEN"
    usual = os.environ.get("RAY_AUTH_TOKEN_PATH") or os.path.expanduser("~/.ray/auth_token")
    path = token_file or Path(usual)
    if not os.path.isfile(path):
        return b"", path
    return read_token(path), path


def _unencrypted(address: str) -> Invalid:
    return Invalid(
        "ray_unprotected",
        f"the Ray cluster at {address} has no TLS, so its token would travel unencrypted; start "
        "its head with this version of AIOS, or set Ray's own RAY_USE_TLS on all its machines",
    )
