"""Settings of one `aios` command: the node, the kind of output, and the keys.

Commands of other packages (entry points in `aios.commands`) can use them, too:

    from p2p_aios.cli.shell.session import ask, current
    status = ask(lambda client: client.status())
    if current().is_json: ...
"""

import os
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import typer

from p2p_aios.codec.url import complete_url
from p2p_aios.errors import Invalid
from p2p_aios.system.paths import find_home
from p2p_aios.system.settings import Profile, Settings, read_settings
from p2p_aios.system.terminal import warn

if TYPE_CHECKING:
    from p2p_aios.crypto.keys import KeyPair
    from p2p_aios.sdk import Client, Trusted

RPC_DEFAULT: Final = "http://127.0.0.1:8645"


@dataclass(frozen=True, slots=True)
class Session:
    rpc: str
    """Base URL of the node to ask."""
    is_json: bool
    """Whether each line of output is one JSON value."""
    folder: Path | None
    """Folder of the user's keys and settings. None if the user has no home folder."""
    token: str | None = field(repr=False)
    """Bearer token of the node."""
    key: str | None = None
    """Key of the profile. It signs if the command line names no key."""
    profile: str = ""
    """Name of the profile on the command line, or empty."""
    checkpoint: Path | None = None
    """File with a committee that the user trusts. Then nodes must prove what they say."""
    ca_file: Path | None = None
    """File with further authorities for https."""
    unlock: "Callable[[str], KeyPair | None] | None" = field(
        default=None, repr=False, compare=False
    )
    """Opens the key that the command line names, or else the one with this name."""
    signers: "list[Callable[[], KeyPair]]" = field(default_factory=list, repr=False, compare=False)
    """What gives the keys of this command. The last one signs in, if a node demands a token."""
    unlocked: "dict[Path, KeyPair]" = field(default_factory=dict, repr=False, compare=False)
    """Keys by their files, so that nobody is asked twice for a passphrase."""
    asked: set[str] = field(default_factory=set, repr=False, compare=False)
    """Has "node" once the command has asked it, and "names" once it has read those of members."""
    saved: Profile = field(default_factory=Profile)
    """The profile in use."""
    saved_name: str | None = None
    is_rpc_named: bool = False
    """Whether the command line or the environment names the node. Then no other one is asked."""

    @property
    def urls(self) -> list[str]:
        """The nodes to ask, one after the other."""
        return [self.rpc, *([] if self.is_rpc_named or self.token else self.saved.spare_urls)]

    @property
    def home(self) -> Path:
        """`folder`; raises Invalid(`home_missing`)."""
        if self.folder is None:
            raise Invalid(
                "home_missing", "you have no home folder on this machine: set AIOS_HOME to a folder"
            )
        return self.folder

    @property
    def keys(self) -> Path:
        return self.home / "keys"

    @property
    def outboxes(self) -> Path | None:
        """Folder in which commands record what they have sent, so that others see it."""
        return None if self.folder is None else self.folder / "outbox"

    def find_signer(self) -> "KeyPair | None":
        """The key that signs in: that of the command, or else of the profile."""
        if self.signers:
            return self.signers[-1]()
        if self.unlocked:
            return next(iter(self.unlocked.values()))
        return None if self.unlock is None else self.unlock(self.key or "default")

    def client(self, checked: "Trusted | None" = None, **options: Any) -> "Client":
        """A client of the node. Without a token, it signs in when it has to."""
        from p2p_aios.sdk import Client

        signer = None if self.token else self.find_signer
        return Client(
            self.urls,
            self.token,
            checked=checked,
            outboxes=self.outboxes,
            signer=signer,
            ca_file=self.ca_file,
            **options,
        )

    def read_trusted(self) -> "Trusted | None":
        """The committee in `checkpoint`. Raises Invalid(`checkpoint_malformed`)."""
        from p2p_aios.sdk.checkpoint import read_checkpoint

        return None if self.checkpoint is None else read_checkpoint(self.checkpoint)


_CURRENT: Final[ContextVar[Session]] = ContextVar("session")


def open_session(
    rpc: str | None,
    is_json: bool,
    profile: str | None = None,
    checkpoint: Path | None = None,
    unlock: "Callable[[str], KeyPair | None] | None" = None,
    role: str | None = None,
) -> Session:
    """Create the session. The command line goes first, then the environment, then the profile.

    profile: its name, empty for none, or None to keep the one of the previous session. Plugins open
    the session a second time. role: what the command needs of a member, if no profile is named.

    Raises Invalid: `unknown_profile`, `profile_ambiguous`, `settings_malformed`;
    Unavailable(`settings_unreadable`); typer.BadParameter for a malformed URL.
    """
    home, before = find_home(), _CURRENT.get(None)
    if profile is None and before is not None:
        profile, checkpoint = before.profile, checkpoint or before.checkpoint
        unlock = before.unlock
    settings = Settings(None, {}) if home is None else read_settings(home)
    name = profile or os.environ.get("AIOS_PROFILE") or None
    if name is None and role is not None:
        name = profile = settings.choose(role)
        if len(fitting := settings.fitting(role)) > 1:
            warn(f"this uses the profile {name}; --profile chooses among {', '.join(fitting)}")
    chosen = settings.find(name)
    given = rpc or os.environ.get("AIOS_RPC")
    # The token belongs to one node. Do not send it to another one.
    token = None if given and _url(given) != _url(chosen.rpc or RPC_DEFAULT) else chosen.token
    trusted = checkpoint or os.environ.get("AIOS_CHECKPOINT") or chosen.checkpoint
    authorities = chosen.ca_file or os.environ.get("AIOS_CA_FILE")
    session = Session(
        _url(given or chosen.rpc or RPC_DEFAULT),
        is_json,
        home,
        os.environ.get("AIOS_TOKEN") or token,
        chosen.key,
        profile or "",
        Path(trusted) if trusted else None,
        Path(authorities) if authorities else None,
        unlock,
        saved=chosen,
        saved_name=name or settings.default,
        is_rpc_named=bool(given),
    )
    _CURRENT.set(session)
    return session


def _url(place: str) -> str:
    """Parse a URL. `host:port` is enough."""
    try:
        return complete_url(place)
    except Invalid as fault:
        raise typer.BadParameter(fault.message) from fault


def reopen_session(rpc: str | None) -> None:
    """Use the node that a command has parsed itself, if there is one."""
    before = current()
    named = before.rpc if before.is_rpc_named else None
    open_session(rpc or named, before.is_json).unlocked.update(before.unlocked)


def change_session(**changes: Any) -> None:
    """For a command that finds its node by itself."""
    _CURRENT.set(replace(current(), **changes))


def current() -> Session:
    """The current session. It is created from the environment if `aios` did not create one."""
    return _CURRENT.get(None) or open_session(None, False)


def ask[T](
    question: Callable[["Client"], Awaitable[T]],
    rpc: str | None = None,
    checked: "Trusted | None" = None,
    token: str | None = None,
) -> T:
    """Run `question` with a client of the session's node, or, with `token`, of the node `rpc`.

    checked: the committee with which the answers of the node are checked. Default: that of the
    session, if there is one. Its file then gets the newest committee, so that it stays usable.
    """
    # Imported here, so that commands without a node start faster.
    import trio

    from p2p_aios.sdk.checkpoint import renew_checkpoint

    session = current()
    session.asked.update(() if rpc else ("node",))
    file = session.checkpoint if checked is None else None
    checked = checked or session.read_trusted()

    async def run() -> T:
        asked = replace(session, rpc=rpc, token=token, is_rpc_named=True) if rpc else session
        async with asked.client(checked) as client:
            answer = await question(client)
            if file is not None and client.trusted not in (None, checked):
                renew_checkpoint(file, client.trusted)
            return answer

    return trio.run(run)
