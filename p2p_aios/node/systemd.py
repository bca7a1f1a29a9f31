"""The systemd units that run a node or a contributor with this installation of AIOS."""

import os
import pwd
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from p2p_aios.crypto.keystore import read_keystore
from p2p_aios.errors import Invalid
from p2p_aios.node.config import NodeConfig, load_config
from p2p_aios.node.identity import CREDENTIAL
from p2p_aios.system.children import bare_environment, python_command
from p2p_aios.system.idle import IDLE_VARIABLE

TEMPORARY: Final = (Path("/tmp"), Path("/var/tmp"))
FREE_PORT_MIN: Final = 1024
"""Lower ports need a capability."""
ENVIRONMENT_FILE: Final = "/etc/aios/environment"
PUBLIC_VARIABLES: Final = ("HF_HUB_OFFLINE", "AIOS_BASES")
PRIVATE_VARIABLES: Final = ("HF_TOKEN", "HF_ENDPOINT", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY")
"""They may hold a secret, also within a URL, and every user can read a unit."""
CACHE_VARIABLES: Final = ("HF_HUB_CACHE", "HF_HOME", "XDG_CACHE_HOME")
"""The first that is set says where pretrained models are kept."""
WORKER_VARIABLES: Final = (
    *("AIOS_HOME", "AIOS_PROFILE", "AIOS_RPC", "AIOS_KEY", "AIOS_CHECKPOINT", "AIOS_CA_FILE"),
    *("SSL_CERT_FILE", "NO_PROXY", "no_proxy", IDLE_VARIABLE, *PUBLIC_VARIABLES, *CACHE_VARIABLES),
)

_UNIT: Final = """\
# Written by `aios {kind} service`. After you have changed paths or ports, run it again.

[Unit]
Description=AIOS {kind}
Wants=network-online.target
After=network-online.target time-sync.target
RequiresMountsFor={mounts}
StartLimitIntervalSec=0

[Service]
Type=exec
User={user}
ExecStart={command}
SyslogIdentifier=aios
{settings}

# Status 2 is a wrong command line, and 4 damaged data: these need a person.
Restart=always
RestartSec=5
RestartPreventExitStatus=2 4
# It gets SIGTERM, and ends its children itself. It also replaces one that was killed.
KillMode=mixed
OOMPolicy=continue
TimeoutStopSec=60
LimitNOFILE=65536
# A core file would contain the keys.
LimitCORE=0
UMask=0077

NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=read-only
PrivateDevices=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
LockPersonality=yes
# The sandbox needs seccomp. MemoryDenyWriteExecute would stop the compiler of contracts.
SystemCallArchitectures=native
SystemCallFilter=@system-service seccomp
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
"""


def render_unit(config_file: Path, user: str | None, passphrase_file: Path | None) -> str:
    """user: by default the owner of the configuration. passphrase_file: only root need read it.

    Raises Invalid: `unknown_service_user`, `service_path_unusable`, `passphrase_required`; and as
    `load_config` and `read_keystore`.
    """
    config = load_config(config_file)
    config_file = config_file.parent.resolve() / config_file.name
    account = _find_account(user, config_file)
    command = python_command("p2p_aios.cli.main", "node", "run", "--config", config_file)
    settings = (
        *_credential(config, passphrase_file),
        *(f"Environment={_quoted(f'{name}={value}')}" for name, value in _variables()),
        f"EnvironmentFile=-{ENVIRONMENT_FILE}",
        *_pretrained(config, Path(account.pw_dir)),
        *_places(config, config_file),
        *_capabilities(config),
    )
    return _UNIT.format(
        mounts=f"{_quoted(config_file.parent)} {_quoted(config.node.data.resolve())}",
        user=_escaped(account.pw_name),
        kind="node",
        command=_command_line(command),
        settings="\n".join(settings),
    )


def render_worker_unit(
    words: list[str], folders: list[Path], passphrase_file: Path | None, *, has_models: bool = False
) -> str:
    """words: after `aios`. folders: where it may write. Raises as `render_unit`."""
    command = _command_line(python_command("p2p_aios.cli.main", *words))
    given = [(name, os.environ[name]) for name in WORKER_VARIABLES if os.environ.get(name)]
    places = " ".join(_quoted(each.resolve()) for each in folders)
    settings = [
        f"WorkingDirectory={_escaped(os.getcwd())}",
        *(f"Environment={_quoted(f'{name}={value}')}" for name, value in (*_variables(), *given)),
        "# For secrets, such as HTTPS_PROXY with its password.",
        f"EnvironmentFile=-{ENVIRONMENT_FILE}",
        f"ReadWritePaths={places} /tmp",
        *(_model_cache(Path(os.path.expanduser("~"))) if has_models else ()),
        "CapabilityBoundingSet=",
    ]
    if passphrase_file is not None:
        settings.append(_load_credential(passphrase_file))
        command += f" --passphrase-file ${{CREDENTIALS_DIRECTORY}}/{CREDENTIAL}"
    return _UNIT.format(
        kind="worker",
        mounts=places,
        user=os.getuid(),
        command=command,
        settings="\n".join(settings),
    )


def _command_line(command: tuple[str, ...]) -> str:
    """systemd puts variables into the arguments, but not into the name of the program."""
    return " ".join(map(_quoted, (command[0], *(word.replace("$", "$$") for word in command[1:]))))


def _load_credential(file: Path) -> str:
    return f"LoadCredential={CREDENTIAL}:{_escaped(os.path.abspath(file))}"


def _find_account(user: str | None, config_file: Path) -> pwd.struct_passwd:
    try:
        return pwd.getpwuid(config_file.stat().st_uid) if user is None else pwd.getpwnam(user)
    except KeyError, ValueError:
        whom = f"the owner of {config_file}" if user is None else repr(user)
        raise Invalid(
            "unknown_service_user", f"{whom} is no user of this machine; name one with --user"
        ) from None


def _variables() -> list[tuple[str, str]]:
    return sorted(bare_environment().items())


def _credential(config: NodeConfig, passphrase_file: Path | None) -> Iterator[str]:
    if passphrase_file is not None:
        yield _load_credential(passphrase_file)
        return
    keys = filter(None, (config.node.peer_key, config.node.validator_key))
    if config.node.passphrase_file is None and any(read_keystore(k).is_encrypted for k in keys):
        raise Invalid(
            "passphrase_required",
            "the keys are encrypted, and a service cannot ask for their passphrase: name a file "
            "with it in --passphrase-file",
        )


def _pretrained(config: NodeConfig, home: Path) -> Iterator[str]:
    """Lets the node find and download its models as it does in this shell."""
    if config.compute is None or not config.compute.bases:
        return
    given = {name: value for name, value in os.environ.items() if value}
    folders = {name: _absolute(given[name]) for name in CACHE_VARIABLES if name in given}
    carried = folders | {name: given[name] for name in PUBLIC_VARIABLES if name in given}
    for name, value in carried.items():
        yield f"Environment={_quoted(f'{name}={value}')}"
    if private := sorted(name for name in given if name.upper() in PRIVATE_VARIABLES):
        yield f"# These may hold secrets. Set them in {ENVIRONMENT_FILE}: {', '.join(private)}"
    yield from _model_cache(home)


def _model_cache(home: Path) -> Iterator[str]:
    """Lets a service write where pretrained models are kept."""
    named = (_absolute(os.environ[name]) for name in CACHE_VARIABLES if os.environ.get(name))
    cache = next(named, f"{home}/.cache")
    if os.path.isdir(cache):
        yield f"ReadWritePaths={_quoted(f'-{cache}')}"
    else:
        yield f"# There is no folder {_quoted(cache)}, and the service could not create it."
        yield "CacheDirectory=aios"
        yield "Environment=HF_HUB_CACHE=%C/aios"


def _absolute(path: str) -> str:
    return os.path.abspath(os.path.expanduser(path))


def _places(config: NodeConfig, config_file: Path) -> Iterator[str]:
    """Where the node may write. A path after a minus need not exist."""
    node, folder = config.node, config_file.parent
    data = node.data.resolve()
    # The node creates its data folder, so it must be allowed to write above it.
    yield f"ReadWritePaths={_quoted(next(p for p in (data, *data.parents) if os.path.exists(p)))}"
    kept = filter(None, (config_file, node.genesis, node.peer_key, node.validator_key))
    yield "ReadOnlyPaths=" + " ".join(_quoted(f"-{path.resolve()}") for path in kept)
    if config.bitcoin is not None:
        yield f"ReadWritePaths={_quoted(f'-{config.bitcoin.snapshots.resolve()}')}"
    has_ray = config.compute is not None and bool(config.compute.ray)
    used = (folder, data, Path(__file__).resolve())
    if has_ray or any(path.is_relative_to(place) for path in used for place in TEMPORARY):
        yield "# No PrivateTmp: the sockets of Ray, or files of this node, are there."
        yield "ReadWritePaths=/tmp -/var/tmp"
    else:
        yield "PrivateTmp=yes"


def _capabilities(config: NodeConfig) -> Iterator[str]:
    ports = [config.rpc.address[1], *map(int, re.findall(r"/tcp/(\d+)", config.network.listen))]
    if any(0 < port < FREE_PORT_MIN for port in ports):
        yield "AmbientCapabilities=CAP_NET_BIND_SERVICE"
        yield "CapabilityBoundingSet=CAP_NET_BIND_SERVICE"
    else:
        yield "CapabilityBoundingSet="


def _quoted(word: object) -> str:
    """One word of a list (systemd.syntax)."""
    return '"' + _escaped(str(word)).replace("\\", "\\\\").replace('"', '\\"') + '"'


def _escaped(text: str) -> str:
    """A value in which systemd would replace specifiers."""
    if not text.isprintable() or text.endswith(("\\", " ")):
        raise Invalid("service_path_unusable", f"a unit cannot name {text!r}; rename it")
    return text.replace("%", "%%")
