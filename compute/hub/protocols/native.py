"""The hub's own routes: its page, health, metrics, receipts, and the plain way to ask an agent."""

from base64 import b64encode
from functools import partial
from pathlib import Path
from typing import Final

import trio
from prometheus_client import CONTENT_TYPE_LATEST, generate_latest
from starlette.routing import Route

from compute.answers.api import DEPTH_HEADER, THOUGHT, read_depth
from compute.answers.skills import Json, ModelSkill, check_names, malformed
from compute.hub.agents import HubAgent
from compute.hub.hub import Hub
from compute.hub.protocols.http import HubCall, HubEndpoint, dump
from compute.hub.protocols.mcp import safe_names
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.explorer.files import FOLDER, HEADERS, INDEX, MEDIA_TYPES, PageFile, read_files
from p2p_aios.types.answers import Skill

_PAGE: Final = read_files(Path(__file__).parents[1] / "page") | {
    "icon.svg": PageFile((FOLDER / "icon.svg").read_bytes(), MEDIA_TYPES[".svg"])
}
_SKILLS: Final = {skill.name.lower(): skill for skill in Skill}
_FIELDS: Final = {"message": str, "arguments": dict, "skill": str, "stream": bool, "store": bool}


def routes(hub: Hub) -> list[Route]:
    own = partial(HubEndpoint, hub, "native")
    return [
        Route("/agents", own(_list), methods=["GET"]),
        Route("/agents/", own(_list), methods=["GET"]),
        Route("/agents/{name:path}/proofs", own(_send_proofs), methods=["GET"]),
        Route("/agents/{name:path}", own(_ask), methods=["POST"]),
        Route("/agents/{name:path}", own(_describe), methods=["GET"]),
        Route("/v1/receipts/{id}", own(_find_by_id), methods=["GET"]),
        Route("/v1/receipts", own(_find_by_input), methods=["POST"]),
        Route("/metrics", own(_send_metrics), methods=["GET"]),
        Route("/health", own(_send_health, is_open=True), methods=["GET"]),
        Route("/", own(_send_page, is_open=True), methods=["GET"]),
        Route("/page/{file}", own(_send_page, is_open=True), methods=["GET"]),
    ]


async def _ask(hub: Hub, call: HubCall) -> Json | None:
    agent, body = _agent_of(hub, call), await call.read()
    skill, arguments = _read_question(agent, body)
    call.payment.depth = read_depth(call.request.headers.get(DEPTH_HEADER))

    async def tell(piece: str) -> None:
        await call.emit({"piece": piece})

    async def tell_thought(piece: str) -> None:
        await call.emit({"piece": "", THOUGHT: piece})  # Clients read `piece` of every event.

    on_piece = tell if body.get("stream") else None
    call.payment.on_thought = tell_thought if on_piece else None
    (answer,) = await hub.ask(agent, skill.skill, [arguments], call.payment, on_piece)
    result = {"output": answer.output, **answer.extras}
    if not on_piece:
        return result
    await call.emit(result)
    return None


def _agent_of(hub: Hub, call: HubCall) -> HubAgent:
    """The name of a pretrained one can have a slash."""
    return hub.agent(call.request.path_params["name"].rstrip("/"))


def _read_question(agent: HubAgent, body: Json) -> tuple[ModelSkill, Json]:
    check_names(body, _FIELDS)
    given = {name: value for name, value in body.items() if value is not None}
    for name, value in given.items():
        if not isinstance(value, _FIELDS[name]):
            raise malformed(f"`{name}` has the wrong type", name)
    if "skill" in given and given["skill"] not in _SKILLS:
        raise malformed(f"a skill is one of {', '.join(_SKILLS)}", "skill")
    skill = agent.skill(_SKILLS.get(given.get("skill", "")))
    arguments = skill.from_text(given["message"]) if "message" in given else {}
    return skill, arguments | given.get("arguments", {})


async def _find_by_id(hub: Hub, call: HubCall) -> None:
    """The ids of all protocols end with that of the call."""
    id = call.request.path_params["id"][-len(call.id) :]
    parts: list[bytes] = []
    for receipt in hub.kept.receipts_of(call.caller, id):
        parts.append(dump(receipt if parts else _with_proofs(hub, receipt)))
        await trio.lowlevel.checkpoint()
    await call.finish(parts[0] if len(parts) == 1 else b'{"receipts":[%s]}' % b",".join(parts))


async def _find_by_input(hub: Hub, call: HubCall) -> Json:
    body = await call.read()
    agent = hub.agent(body.pop("model", None))
    skill, arguments = _read_question(agent, body)
    names = {safe: own for own, safe in safe_names(tuple(skill.input_schema["properties"])).items()}
    arguments = {names.get(name, name): value for name, value in arguments.items()}
    asked = skill.skill.name.lower(), sha256(agent.encode(await agent.read(skill, arguments)))
    return _with_proofs(hub, hub.kept.receipt_for(call.caller, agent.name, *asked))


def _with_proofs(hub: Hub, receipt: Json) -> Json:
    """Only an agent that serves a folder has them, and its model never changes."""
    proofs = hub.agent(receipt["claim"]["name"]).served.proofs
    return receipt if proofs is None else receipt | {"proofs": b64encode(proofs).decode()}


async def _describe(hub: Hub, call: HubCall) -> Json:
    return _agent_of(hub, call).describe()


async def _list(hub: Hub, _: HubCall) -> Json:
    return {"agents": [agent.describe() for agent in hub.agents.values()]}


async def _send_proofs(hub: Hub, call: HubCall) -> None:
    if (proofs := _agent_of(hub, call).served.proofs) is None:
        raise Invalid("path_unsupported", "the proofs of this agent's model are on its chain")
    await call.finish(proofs, 200, **{"content-type": "application/cbor"})


async def _send_metrics(hub: Hub, call: HubCall) -> None:
    body = generate_latest(hub.metrics.registry)
    await call.finish(body, 200, **{"content-type": CONTENT_TYPE_LATEST})


async def _send_health(hub: Hub, call: HubCall) -> None:
    """503 if no agent can answer."""
    states = {}
    for name, agent in hub.agents.items():
        try:
            agent.check_healthy()
            states[name] = "ready"
        except (Invalid, Unavailable) as fault:
            states[name] = fault.code
    is_ready = "ready" in states.values()
    health = {"status": "ok" if is_ready else "unavailable", "agents": states}
    await call.finish(dump(health), 200 if is_ready else 503)


async def _send_page(_: Hub, call: HubCall) -> None:
    if (file := _PAGE.get(call.request.path_params.get("file", INDEX))) is None:
        raise Invalid("path_unsupported", "there is no such file")
    kind = {"content-type": f"{file.media_type}; charset=utf-8"}
    await call.finish(file.content, 200, **HEADERS | kind)
