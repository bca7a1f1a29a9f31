"""Gives the agents of a hub the tools that its operator has listed."""

import logging
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, cast

import trio

from compute.answers.skills import Json
from compute.hub.acting.file import ListedTools
from compute.hub.acting.peers import AgentAtUrl, AgentOfHub
from compute.hub.acting.servers import START_S_MAX, ServerAtUrl, ServerProcess, ServerTools
from compute.hub.acting.sources import ToolSource
from compute.hub.acting.toolbox import Toolbox
from compute.hub.agents import HubAgent
from compute.hub.hub import Hub
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.tables.names import quoted
from p2p_aios.types.answers import Skill

if TYPE_CHECKING:
    from compute.answers.chat import ChatSkill

FIRST_CONTACT_S_MAX: Final = 5
log = logging.getLogger(__name__)


async def open_toolboxes(hub: Hub, tools: Mapping[str, ListedTools], nursery: trio.Nursery) -> None:
    """Commands run in `nursery`. What has a URL may start later than the hub.

    Raises as `Toolbox.list_source`.
    """
    for name, listed in tools.items():
        try:
            agent = hub.agent(name)
            chat = cast("ChatSkill", agent.skill(Skill.CHAT))
        except Invalid as fault:
            why = f"{quoted(name)} cannot use tools: {fault.message}"
            raise Invalid("tools_malformed", why) from None
        if agent.toolbox is not None:
            raise Invalid("tools_malformed", f"{agent.name} is listed under two names")
        if (listed.enable_thinking or listed.reasoning_budget_tokens) and not chat.can_think:
            why = f"{agent.name} cannot think: its chat template and its tokens mark no thoughts"
            raise Invalid("tools_malformed", why)
        agent.toolbox = await _open_toolbox(hub, agent, listed, nursery)


async def _open_toolbox(
    hub: Hub, agent: HubAgent, listed: ListedTools, nursery: trio.Nursery
) -> Toolbox:
    def check_tools(tools: list[Json]) -> None:
        chat = agent.skill(Skill.CHAT)
        asked = chat.from_text("") | {"tools": tools, "tool_choice": "required"}
        agent.encode(chat.read(asked))

    local, remote = dict[str, ToolSource](), dict[str, ToolSource]()
    for number, peer in enumerate(listed.agents, 1):
        place = f"entry {number} of {agent.name}.agents"
        if peer.url is None:
            local[place] = AgentOfHub(hub, peer)
        else:
            remote[place] = AgentAtUrl(peer.url, peer)
    for number, server in enumerate(listed.servers, 1):
        place = f"entry {number} of {agent.name}.servers"
        if server.url is None:
            local[place] = ServerTools(ServerProcess(server, nursery).connect, server.only)
        else:
            remote[place] = ServerTools(ServerAtUrl(server.url, server.key).connect, server.only)
    toolbox = Toolbox(listed, local | remote, check_tools)
    for place in local:
        await toolbox.list_source(place, START_S_MAX)
    for place in remote:
        try:
            await toolbox.list_source(place, FIRST_CONTACT_S_MAX)
        except Unavailable as fault:
            log.warning("%s; the next question tries again", fault.message)
    return toolbox
