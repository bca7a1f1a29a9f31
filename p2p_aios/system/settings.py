"""Profiles: saved settings in `config.toml` in $AIOS_HOME.

    default = "local"               # profile to use if none is named

    [profiles.local]
    rpc = "http://127.0.0.1:8645"
    key = "alice"                   # signs if there is no --key
    token = "…"                     # bearer token of the node
    checkpoint = "…/checkpoint.json"  # committee that you trust: the node must prove what it says
    ca_file = "…/node.crt"          # certificates that you trust, besides those of the system

The command line and the environment override the profile. Unknown keys are errors.
"""

import os
from collections.abc import Callable
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from typing import Any, Final

from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    read_toml,
    shown_name,
)
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.refusal import attempting

FILE: Final = "config.toml"
FILE_BYTES_MAX: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class Profile:
    rpc: str | None = None
    """Base URL of a node."""
    key: str | None = None
    """Name of a key, or path of a PEM file."""
    token: str | None = field(default=None, repr=False)
    """Bearer token of the node."""
    checkpoint: str | None = None
    """File with a committee. With it, commands check the answers of the node."""
    ca_file: str | None = None
    """File with further authorities for https, or with the node's own certificate."""
    others: str | None = None
    """URLs of further nodes, separated by spaces. They are used only without a token."""
    chain: str | None = None
    """This and the rest are of a member of a private network. In hex."""
    member: str | None = None
    roles: str | None = None
    """Separated by spaces."""
    ticket: str | None = None
    """Public key of the invitation with which it has joined, in hex."""

    def has_role(self, role: str) -> bool:
        return role in (self.roles or "").split()

    @property
    def spare_urls(self) -> list[str]:
        return [] if self.token else (self.others or "").split()


@dataclass(frozen=True, slots=True)
class Settings:
    default: str | None
    """Name of the profile that is used if none is named."""
    profiles: dict[str, Profile]

    def find(self, name: str | None) -> Profile:
        """The profile called `name`, or the default one. Raises Invalid(`unknown_profile`)."""
        name = name or self.default
        if name is None:
            return Profile()
        if name not in self.profiles:
            known = ", ".join(sorted(self.profiles)) or "none"
            raise Invalid(
                "unknown_profile", f"there is no profile {name!r}; your profiles: {known}"
            )
        return self.profiles[name]

    def choose(self, role: str) -> str | None:
        """The default profile; if it lacks the role, the one of its network that has it.

        Raises Invalid(`profile_ambiguous`), and as `find`.
        """
        fitting = self.fitting(role)
        if role == "site" and (not fitting or self.default in self.fitting("worker")):
            role, fitting = "worker", self.fitting("worker")  # both use `aios worker`
        if self.default in fitting or not fitting:
            return self.default
        if len(fitting) > 1:
            why = f"several profiles are of a {role}; choose with --profile: {', '.join(fitting)}"
            raise Invalid("profile_ambiguous", why)
        return fitting[0]

    def fitting(self, role: str) -> list[str]:
        """The profiles with this role in the network of the default one."""
        chain = self.find(None).chain
        return [
            name
            for name, profile in self.profiles.items()
            if profile.chain == chain and profile.has_role(role)
        ]


def read_settings(home: Path) -> Settings:
    """Settings of the user. They are empty if the file does not exist.

    Raises Invalid(`settings_malformed`), Unavailable(`settings_unreadable`).
    """
    file = home / FILE
    try:
        document = read_toml(file, FILE_BYTES_MAX)
    except FileMissing:
        return Settings(None, {})
    except FileMalformed as fault:
        raise _malformed(file, str(fault)) from None
    except FileUnreadable as fault:
        raise Unavailable("settings_unreadable", str(fault)) from None
    default, tables = document.pop("default", None), document.pop("profiles", {})
    if document:
        unknown = shown_name(next(iter(document)))
        raise _malformed(file, f"unknown {unknown}; known: default, profiles")
    if not isinstance(default, str | None) or not isinstance(tables, dict):
        raise _malformed(file, "`default` must be text, and `profiles` must be a table")
    profiles = {name: _profile(file, name, table) for name, table in tables.items()}
    return Settings(default, profiles)


def write_profile(home: Path, name: str, profile: Profile, *, is_default: bool) -> Path:
    """Add or replace a profile. Returns the file. Raises as `_edit`."""

    def change(document: Any) -> None:
        if is_default or "default" not in document:
            document["default"] = name
        tables = document.setdefault("profiles", tomlkit.table(is_super_table=True))
        tables[name] = {key: value for key, value in asdict(profile).items() if value is not None}

    import tomlkit

    return _edit(home, change)


def choose_profile(home: Path, name: str) -> Path:
    """Make `name` the default profile. Raises as `Settings.find` and `_edit`."""
    read_settings(home).find(name)
    return _edit(home, lambda document: document.update(default=name))


def remove_profile(home: Path, name: str) -> Path:
    """Remove a profile, also as the default one. Raises as `choose_profile`."""

    def change(document: Any) -> None:
        del document["profiles"][name]
        if document.get("default") == name:
            del document["default"]

    read_settings(home).find(name)
    return _edit(home, change)


def _edit(home: Path, change: Callable[[Any], object]) -> Path:
    """Replace the file in one step. Comments and unchanged settings stay. Only you can read it.

    Raises as `read_settings`, and Unavailable(`settings_unwritable`).
    """
    import tomlkit

    read_settings(home)
    file, fresh = home / FILE, home / f"{FILE}.new"
    with attempting("settings_unwritable", f"write {file}"):
        home.mkdir(mode=0o700, parents=True, exist_ok=True)
        document = tomlkit.parse(file.read_text("utf-8-sig") if file.exists() else "")
        change(document)
        handle = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(handle, "w") as target:
            target.write(tomlkit.dumps(document))
        fresh.replace(file)
    return file


def _profile(file: Path, name: str, table: Any) -> Profile:
    known = [entry.name for entry in fields(Profile)]
    if not isinstance(table, dict) or not all(isinstance(each, str) for each in table.values()):
        raise _malformed(file, f"profiles.{name} must be a table of text")
    if unknown := sorted(set(table) - set(known)):
        place = f"profiles.{name}.{shown_name(unknown[0])}"
        raise _malformed(file, f"unknown {place}; known: {', '.join(known)}")
    return Profile(**table)


def _malformed(file: Path, why: str) -> Invalid:
    return Invalid("settings_malformed", f"{file}: {why}")
