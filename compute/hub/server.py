"""Runs a hub: its engines, its followers, and HTTP or the standard streams."""

import logging
import ssl
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

import trio
from starlette.applications import Starlette

from compute.answers.api import WRITING, Engine
from compute.hub.access import ApiKey, HubAccess, parse_origin
from compute.hub.acting.file import ListedTools
from compute.hub.acting.opening import open_toolboxes
from compute.hub.agents import HubAgent
from compute.hub.batching import Batcher
from compute.hub.following import AgentFollower, keeping_vouchers
from compute.hub.hub import Hub
from compute.hub.protocols import a2a, completions, mcp, native, rerank, responses
from compute.hub.protocols.http import BODY_BYTES_MAX, refuse_route
from compute.hub.replicas import open_replica
from compute.hub.served import ServedModel
from compute.hub.strangers import find_opening, refuse_strangers, watch_privacy
from p2p_aios.codec.url import format_url, is_loopback
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.rpc.api import AccessControl, RpcConfig, RpcLimits, host_name, listen, serve_app
from p2p_aios.sdk import Client

if TYPE_CHECKING:
    from compute.answers.chat import WritingSkill
    from compute.pretrained.api import Pretrained

CONNECTIONS_MAX: Final = 768
"""Below the usual limit of open files."""
LAST_COLLECTION_S: Final = 10
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class HubSettings:
    host: str = "127.0.0.1"
    port: int = 8700
    url: str | None = None
    """Under which callers reach it, if that is not where it listens."""
    keys: Mapping[str, ApiKey] = field(default_factory=dict)
    is_public: bool = False
    tls: ssl.SSLContext | None = None
    replicas: int = 0
    """Engines for each agent on the Ray cluster that this process has joined."""
    is_stdio: bool = False
    """Speak only MCP, on the standard streams."""
    origins: tuple[str, ...] = ()
    """Of other sites whose pages may call it (CORS); `*` stands for all."""
    tools: Mapping[str, ListedTools] = field(default_factory=dict)
    """By the name of the chat agent that uses them itself."""
    draft: "Pretrained | None" = None
    """A draft model, for each agent that writes with the same tokens. It changes no answer."""

    def check(self) -> None:
        """Raises Invalid: `hub_exposed`, `url_malformed`."""
        if "*" in set(map(parse_origin, self.origins)) and not (self.keys or self.is_public):
            raise Invalid(
                "hub_exposed", "a hub that all pages may call needs --api-keys or --public"
            )
        is_open = not is_loopback(self.host)
        is_known = self.url is not None and not is_loopback(host_name(self.url.split("/")[2]))
        if is_open and self.tls is None:
            why = (
                "needs TLS: give --tls-cert, as from `aios node certificate NAME`, or listen on "
                "127.0.0.1 behind a proxy that has it"
            )
        elif (is_open or is_known) and not (self.keys or self.is_public):
            why = "needs --api-keys, or --public if everybody may call it"
        elif is_known and self.keys and not str(self.url).lower().startswith("https://"):
            why = "would get its API keys unencrypted: give --url with https://"
        elif self.url is None and _is_wildcard(self.host):
            why = "must tell them where it is: give --url"
        else:
            return
        raise Invalid("hub_exposed", f"a hub that other machines can reach {why}")


async def serve_hub(
    agents: Sequence[HubAgent],
    settings: HubSettings,
    client: Client | None = None,
    home: Path | None = None,
    *,
    task_status: Any = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until cancelled, or until the standard input ends. The start value is the URL.

    Agents of the chain need `client`, and paid ones `home` for their vouchers.

    Raises Invalid(`agent_ambiguous`), Unavailable(`port_unavailable`), and as `HubSettings.check`,
    `refuse_strangers`, `check_draft`, `Engine`, `open_toolboxes` and `keeping_vouchers`.
    """
    settings.check()
    if len({agent.name for agent in agents}) < len(agents):
        raise Invalid("agent_ambiguous", "two of the agents have the same name")
    if settings.draft is not None:
        _check_draft(settings.draft, agents)
    opening = find_opening(bool(settings.keys), settings.is_public, settings.origins)
    if not any(agent.served.manifest or agent.entry for agent in agents):
        opening = None  # Nothing of them comes from a network.
    if client is not None and opening is not None:
        await refuse_strangers(client, opening)
    config = RpcConfig(settings.host, settings.port, limits=_LIMITS)
    async with AsyncExitStack() as stack:
        listeners = [] if settings.is_stdio else await listen(config)
        for listener in listeners:
            stack.push_async_callback(trio.aclose_forcefully, listener)
        for agent in agents if client and home else ():
            assert client is not None
            assert home is not None
            stack.enter_context(keeping_vouchers(agent, client, home))
        port = listeners[0].socket.getsockname()[1] if listeners else 0
        url = settings.url or format_url(settings.host, port, is_secure=settings.tls is not None)
        hub = Hub(agents, url, HubAccess(url, settings.keys, settings.is_public, settings.origins))
        nursery = await stack.enter_async_context(trio.open_nursery())
        nursery.start_soon(hub.kept.run)
        start = partial(_start, hub, settings, nursery)
        for agent in agents:
            await start(agent, agent.served)
            if client is not None and (agent.entry or agent.channel):
                nursery.start_soon(_follow, AgentFollower(client, agent, url, start))
        await open_toolboxes(hub, settings.tools, nursery)
        if settings.is_stdio:
            task_status.started("")
            await mcp.serve_stdio(hub)
            nursery.cancel_scope.cancel()
            return
        if client is not None and opening is not None:
            nursery.start_soon(watch_privacy, client, opening)
        protocols = native, completions, responses, rerank, a2a
        routes = [route for own in protocols for route in own.routes(hub)]
        routes.append(await stack.enter_async_context(mcp.open_route(hub)))
        app = Starlette(routes=routes, exception_handlers={404: refuse_route, 405: refuse_route})
        task_status.started(url)
        await serve_app(
            hub.access.with_cors(app), AccessControl(config), config, listeners, tls=settings.tls
        )


_LIMITS: Final = RpcLimits(
    BODY_BYTES_MAX,
    connections_max=CONNECTIONS_MAX,
    client_connections_max=CONNECTIONS_MAX // 4,
    calls_per_s=2000,
    calls_burst=4000,
)


def _check_draft(draft: "Pretrained", agents: Sequence[HubAgent]) -> None:
    from compute.answers.drafts.api import check_draft

    skills = [agent.served.first_skill for agent in agents]
    writing = [cast("WritingSkill", skill) for skill in skills if skill.skill in WRITING]
    check_draft(draft, [skill.pretrained for skill in writing])


async def _start(
    hub: Hub, settings: HubSettings, nursery: trio.Nursery, agent: HubAgent, served: ServedModel
) -> None:
    replicas = settings.replicas
    open_engine = open_replica if replicas else Engine
    on_batch = hub.metrics.batches.labels(agent.name).observe
    served.batcher = Batcher(
        partial(open_engine, served.model, draft=settings.draft),
        served.limits,
        replicas or 1,
        on_batch,
    )
    await nursery.start(served.batcher.run)


async def _follow(follower: AgentFollower) -> None:
    try:
        await follower.run()
    finally:
        with trio.CancelScope(shield=True), trio.move_on_after(LAST_COLLECTION_S):
            try:
                await follower.collect(is_last=True)
            except AiosError as fault:
                log.warning("vouchers wait for the next start: %s", fault)


def _is_wildcard(host: str) -> bool:
    with suppress(ValueError):
        return ip_address(host).is_unspecified
    return False
