"""The file of `--tools`: all that the agents of a hub may contact, and their limits."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from compute.answers.api import BUDGET, STEPS_MAX, SWITCH
from compute.answers.skills import Json
from p2p_aios.codec.url import check_token, is_loopback, parse_url
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_toml, shown_name
from p2p_aios.errors import Invalid

FILE_BYTES_MAX: Final = 1 << 20
_LIMITS_MAX: Final = {
    "steps": STEPS_MAX,
    "seconds": 3600,
    "tool_seconds": 3600,
    "result_bytes": 32 << 10,
    BUDGET: 1 << 20,
}
_AGENT_KEYS: Final = {"name": str, "description": str, "url": str, "key_env": str}
_URL_KEYS: Final = {"url": str, "key_env": str, "only": list}
_COMMAND_KEYS: Final = {"command": list, "secret_env": list, "only": list}


@dataclass(frozen=True, slots=True)
class ListedAgent:
    name: str
    description: str | None = None
    """For the model, in place of the agent's own."""
    url: str | None = None
    """Of its hub. None: this one."""
    key: str | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class ListedServer:
    """An MCP server. It has a URL or a command."""

    url: str | None = None
    key: str | None = field(default=None, repr=False)
    command: tuple[str, ...] = ()
    environment: dict[str, str] = field(default_factory=dict, repr=False)
    only: tuple[str, ...] = ()
    """Empty: all its tools."""


@dataclass(frozen=True, slots=True)
class ListedTools:
    """The table of one chat agent."""

    agents: tuple[ListedAgent, ...] = ()
    servers: tuple[ListedServer, ...] = ()
    steps: int = 4
    """Calls of tools for one answer."""
    seconds: float = 300
    """So long after the question, no tool runs any more."""
    tool_seconds: float = 30
    result_bytes: int = 4096
    enable_thinking: bool | None = None
    reasoning_budget_tokens: int | None = None
    """Both are for each step of a chat that does not have them itself."""

    @property
    def secrets(self) -> list[str]:
        values = [agent.key for agent in self.agents]
        for server in self.servers:
            values += [server.key, *server.environment.values()]
        return [value.strip() for value in values if value]


def read_tools(path: Path) -> dict[str, ListedTools]:
    """By the agent's name, with the secrets of the environment.

    Raises Invalid(`tools_malformed`).
    """
    try:
        if not (tables := read_toml(path, FILE_BYTES_MAX)):
            raise FileMalformed('it lists nothing; write [[AGENT.agents]] and name = "…"')
        return {name: _read_table(table) for name, table in tables.items()}
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise Invalid("tools_malformed", f"cannot use the tools in {path}: {fault}") from None


def _read_table(table: Any) -> ListedTools:
    if not isinstance(table, dict) or not (table.get("agents") or table.get("servers")):
        raise FileMalformed(
            "each agent needs [[AGENT.agents]] or [[AGENT.servers]]; quote a name with a dot"
        )
    limits = dict(table)
    agents, servers = limits.pop("agents", []), limits.pop("servers", [])
    for entries in (agents, servers):
        if not isinstance(entries, list) or not all(isinstance(own, dict) for own in entries):
            raise FileMalformed("write [[AGENT.agents]] and [[AGENT.servers]], with two brackets")
    if not isinstance(switch := limits.pop(SWITCH, None), bool | None):
        raise FileMalformed(f"`{SWITCH}` must be true or false")
    for name, value in limits.items():
        if name not in _LIMITS_MAX:
            raise _unknown(name, ["agents", "servers", *_LIMITS_MAX, SWITCH])
        if type(value) is not int or not 1 <= value <= _LIMITS_MAX[name]:
            raise FileMalformed(f"`{name}` must be a whole number from 1 to {_LIMITS_MAX[name]}")
    sources = tuple(map(_read_agent, agents)), tuple(map(_read_server, servers))
    return ListedTools(*sources, enable_thinking=switch, **limits)


def _read_agent(entry: Json) -> ListedAgent:
    _check_keys(entry, _AGENT_KEYS)
    if "name" not in entry:
        raise FileMalformed("each of `agents` needs a `name`")
    return ListedAgent(entry["name"], entry.get("description"), _read_url(entry), _read_key(entry))


def _read_server(entry: Json) -> ListedServer:
    if ("url" in entry) == ("command" in entry):
        raise FileMalformed("each of `servers` needs either a `url` or a `command`")
    _check_keys(entry, _URL_KEYS if "url" in entry else _COMMAND_KEYS)
    return ListedServer(
        _read_url(entry),
        _read_key(entry),
        tuple(entry.get("command", ())),
        {name: _read_variable(name, "secret_env") for name in entry.get("secret_env", ())},
        tuple(entry.get("only", ())),
    )


def _check_keys(entry: Json, kinds: dict[str, Any]) -> None:
    for name, value in entry.items():
        if name not in kinds:
            raise _unknown(name, list(kinds))
        is_right = isinstance(value, kinds[name]) and all(isinstance(own, str) for own in value)
        if not (is_right and value):
            kind = "a text" if kinds[name] is str else "a list of texts"
            raise FileMalformed(f"`{name}` must be {kind}, and not empty")


def _read_url(entry: Json) -> str | None:
    """A slash at its end stays: a server may answer the other spelling with a redirect."""
    url: str | None = entry.get("url")
    try:
        if url is not None:
            parse_url(url)
    except Invalid:
        why = "write a `url` like https://host/path, without a password or a query"
        raise FileMalformed(why) from None
    return url


def _read_key(entry: Json) -> str | None:
    if "key_env" not in entry:
        return None
    url = urlsplit(entry.get("url", ""))
    if url.scheme != "https" and not is_loopback(url.hostname or ""):
        raise FileMalformed("`key_env` needs a `url` with https, or one of this machine")
    try:
        return check_token(_read_variable(entry["key_env"], "key_env"), "the key in `key_env`")
    except Invalid as fault:
        raise FileMalformed(fault.message) from None


def _read_variable(name: str, place: str) -> str:
    """The name is not repeated: it may be the secret itself."""
    if not (value := os.environ.get(name, "")).strip():
        raise FileMalformed(f"`{place}` names an environment variable that is not set")
    return value


def _unknown(name: str, known: list[str]) -> FileMalformed:
    return FileMalformed(f"`{shown_name(name)}` is unknown here; there are {', '.join(known)}")
