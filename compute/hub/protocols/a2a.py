"""A2A 1.0 over JSON-RPC. An agent answers a message with a message, so it has no tasks.

Its card is signed with the key of its receipts: a JWS with ES256K (RFC 7515, RFC 8812). The SDK
for JavaScript lacks this curve, so a derived key signs it again with EdDSA (RFC 8037).
"""

import hmac
import uuid
from base64 import urlsafe_b64encode
from typing import Any, Final

import coincurve
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from starlette.routing import Route

from compute.answers.api import PictureSkill
from compute.answers.receipts import RECEIPT_KEY
from compute.answers.skills import Json, ModelSkill, canonical, malformed
from compute.hub.agents import HubAgent
from compute.hub.hub import Hub
from compute.hub.protocols.http import (
    HubCall,
    HubEndpoint,
    HubFault,
    dump,
    status_of,
)
from compute.hub.protocols.openai import only_images
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.documents import FileMalformed, decode_text, parse_json
from p2p_aios.errors import Invalid
from p2p_aios.rpc.api import JSON_TYPE
from p2p_aios.types.answers import Skill

VERSION: Final = "1.0"
MODES: Final = ["text/plain", JSON_TYPE]
IMAGE_MODES: Final = ["image/jpeg", "image/png", "image/tiff", "image/webp"]
_ERRORS: Final = {
    "PARSE_ERROR": (-32700, "the body is no JSON"),
    "INVALID_REQUEST": (-32600, "this is no request of JSON-RPC 2.0"),
    "METHOD_NOT_FOUND": (-32601, f"A2A {VERSION} has no such method"),
    "TASK_NOT_FOUND": (-32001, "this agent keeps no tasks"),
    "PUSH_NOTIFICATION_NOT_SUPPORTED": (-32003, "this agent sends no push notifications"),
    "UNSUPPORTED_OPERATION": (-32004, "this agent only answers `SendMessage`"),
    "CONTENT_TYPE_NOT_SUPPORTED": (-32005, "this agent reads and writes only text and JSON"),
    "VERSION_NOT_SUPPORTED": (-32009, f"this agent speaks A2A {VERSION}"),
}
_REFUSED: Final = {
    **dict.fromkeys(("GetTask", "CancelTask"), "TASK_NOT_FOUND"),
    **dict.fromkeys(
        ("SendStreamingMessage", "SubscribeToTask", "GetExtendedAgentCard"), "UNSUPPORTED_OPERATION"
    ),
    **dict.fromkeys(
        (f"{verb}TaskPushNotificationConfig" for verb in ("Create", "Get", "Delete")),
        "PUSH_NOTIFICATION_NOT_SUPPORTED",
    ),
    "ListTaskPushNotificationConfigs": "PUSH_NOTIFICATION_NOT_SUPPORTED",
}


def routes(hub: Hub) -> list[Route]:
    card, keys = (HubEndpoint(hub, "a2a", own, is_open=True) for own in (_send_card, _list_keys))
    rpc = HubEndpoint(hub, "a2a", _answer, _describe_error)
    return [
        Route("/a2a/{name}", rpc, methods=["POST"]),
        Route("/a2a/{name}/", rpc, methods=["POST"]),
        Route("/a2a/.well-known/agent-card.json", card, methods=["GET"]),
        Route("/a2a/{name}/.well-known/agent-card.json", card, methods=["GET"]),
        Route("/.well-known/agent-card.json", card, methods=["GET"]),
        Route("/.well-known/jwks.json", keys, methods=["GET"]),
    ]


async def _send_card(hub: Hub, call: HubCall) -> None:
    """At the root, that of the first agent."""
    # The SDK for JavaScript drops the last step of an address that does not end in a slash.
    if call.request.url.path.startswith("/a2a/.well-known/") and len(hub.agents) > 1:
        raise Invalid("unknown_agent", "end the agent's address with a slash: /a2a/NAME/")
    agent = hub.agent(call.request.path_params.get("name") or next(iter(hub.agents)))
    card = _card_of(hub, agent)
    signatures = _sign_card(card, agent.key, f"{hub.url}/.well-known/jwks.json")
    body = dump(card | {"signatures": signatures})
    caching = {"cache-control": "max-age=60", "etag": f'"{sha256(body).hex()[:32]}"'}
    await call.finish(body, 200, **caching)


def _sign_card(card: Json, key: KeyPair, keys_url: str) -> list[Json]:
    signatures = []
    for jwk in _public_keys(key):
        header = {"alg": jwk["alg"], "typ": "JOSE", "kid": jwk["kid"], "jku": keys_url}
        protected = _base64(dump(header))
        text = f"{protected}.{_base64(canonical(card))}".encode()
        signed = key.sign_digest(sha256(text)) if jwk["kty"] == "EC" else _card_key(key).sign(text)
        signatures.append({"protected": protected, "signature": _base64(signed)})
    return signatures


def _card_key(key: KeyPair) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(hmac.digest(key.secret, b"aios/card/v1", "sha256"))


def _card_of(hub: Hub, agent: HubAgent) -> Json:
    """It has no empty value, which a verifier would leave out of what was signed."""
    interface = {"protocolBinding": "JSONRPC", "protocolVersion": VERSION}
    card: Json = {
        "name": agent.name,
        "description": f"{agent.skill().description} An AI makes the answers, and signs receipts.",
        "version": format_cid(agent.served.weights),
        "supportedInterfaces": [interface | {"url": f"{hub.url}/a2a/{agent.name}"}],
        "documentationUrl": f"{hub.url}/agents/{agent.name}",
        "capabilities": {"streaming": False, "pushNotifications": False},
        "defaultInputModes": [*IMAGE_MODES, JSON_TYPE] if agent.served.image else MODES,
        "defaultOutputModes": MODES,
        "skills": [
            {"id": name, "name": name, "description": own.description, "tags": ["aios", name]}
            for name, own in _skills_of(agent).items()
        ],
    }
    if hub.access.needs_key:
        card["securitySchemes"] = {"key": {"httpAuthSecurityScheme": {"scheme": "Bearer"}}}
        card["securityRequirements"] = [{"schemes": {"key": {"list": ["ask"]}}}]
    return card


async def _list_keys(hub: Hub, _: HubCall) -> Json:
    keys = dict.fromkeys(agent.key for agent in hub.agents.values())
    return {"keys": [jwk for key in keys for jwk in _public_keys(key)]}


def _public_keys(key: KeyPair) -> list[Json]:
    point = coincurve.PublicKey(key.public_key).format(compressed=False)
    own = {"kty": "EC", "crv": "secp256k1", "x": _base64(point[1:33]), "y": _base64(point[33:])}
    x, kid = _base64(_card_key(key).public_key().public_bytes_raw()), format_address(key.address)
    return [
        own | {"alg": "ES256K", "use": "sig", "kid": kid},
        {"kty": "OKP", "crv": "Ed25519", "x": x, "alg": "EdDSA", "use": "sig", "kid": f"{kid}#ed"},
    ]


async def _answer(hub: Hub, call: HubCall) -> Json:
    agent = hub.agent(call.request.path_params["name"])
    method, params = await _read_request(call)
    # No version means 0.3 (§3.6.2). But its methods all have a slash, so one without is of 1.0.
    version = call.request.headers.get("a2a-version") or VERSION
    if version.split(".")[:2] != VERSION.split(".") or "/" in method:
        raise _refusal("VERSION_NOT_SUPPORTED")
    if method == "SendMessage":
        result: Json = {"message": await _send_message(hub, call, agent, params)}
    elif method == "ListTasks":
        result = {"tasks": [], "nextPageToken": "", "pageSize": 0, "totalSize": 0}
    else:
        raise _refusal(_REFUSED.get(method, "METHOD_NOT_FOUND"))
    return {"jsonrpc": "2.0", "id": call.state["id"], "result": result}


async def _read_request(call: HubCall) -> tuple[str, Json]:
    try:
        body = await call.read_bytes()
        request = parse_json(decode_text(body), float)
    except FileMalformed:
        raise _refusal("PARSE_ERROR") from None
    if not isinstance(request, dict) or type(request.get("id")) not in (str, int):
        raise _refusal("INVALID_REQUEST")
    call.state["id"] = request["id"]
    if request.get("jsonrpc") != "2.0" or not isinstance(request.get("method"), str):
        raise _refusal("INVALID_REQUEST")
    return request["method"], _object(request, "params")


async def _send_message(hub: Hub, call: HubCall, agent: HubAgent, params: Json) -> Json:
    message, wishes = _object(params, "message"), _object(params, "configuration")
    parts, context = message.get("parts"), message.get("contextId") or str(uuid.uuid4())
    is_whole = message.get("messageId") and message.get("role") in ("ROLE_USER", 1)
    if not (is_whole and isinstance(context, str) and isinstance(parts, list) and parts):
        raise malformed("a message needs a `messageId`, the role `ROLE_USER`, and `parts`")
    if message.get("taskId") or message.get("referenceTaskIds"):
        raise _refusal("TASK_NOT_FOUND")
    if wishes.get("taskPushNotificationConfig"):
        raise _refusal("PUSH_NOTIFICATION_NOT_SUPPORTED")
    accepted = wishes.get("acceptedOutputModes") or MODES
    modes = [mode for mode in MODES if isinstance(accepted, list) and _is_among(mode, accepted)]
    if not modes:
        raise _refusal("CONTENT_TYPE_NOT_SUPPORTED")
    named, skills = _object(message, "metadata").get("skill"), _skills_of(agent)
    if named not in (None, *skills):
        raise malformed(f"`skill` must be one of {', '.join(skills)}")
    skill = agent.skill() if named is None else skills[named]
    (answer,) = await hub.ask(agent, skill.skill, [_arguments(skill, parts)], call.payment)
    output = answer.output | answer.remarks
    if "tool_calls" in output and JSON_TYPE not in modes:  # No text can stand for them.
        modes.append(JSON_TYPE)
    text = output["text"] if skill.skill is Skill.CHAT else answer.json_text
    contents: dict[str, Json] = {MODES[0]: {"text": text}, MODES[1]: {"data": output}}
    narrowed = {"schema_narrowed": answer.schema_narrowed} if answer.schema_narrowed else {}
    return {
        "messageId": call.id,
        "contextId": context,
        "role": "ROLE_AGENT",
        "parts": [contents[mode] | {"mediaType": mode} for mode in modes],
        "metadata": {RECEIPT_KEY: answer.receipt} | ({} if JSON_TYPE in modes else narrowed),
    }


def _is_among(mode: str, ranges: list[Any]) -> bool:
    fitting = (mode, f"{mode.partition('/')[0]}/*", "*/*")
    return any(str(named).partition(";")[0].strip().lower() in fitting for named in ranges)


def _arguments(skill: ModelSkill, parts: list[Any]) -> Json:
    """The texts are one message. Parts with data have arguments, which go first."""
    texts, arguments = [], Json()
    if isinstance(skill, PictureSkill):
        parts = only_images(parts) or parts
    for part in parts:
        if not isinstance(part, dict) or not part.keys() & {"text", "data", "raw", "url"}:
            raise malformed("a part needs a `text` or `data`")
        if isinstance(part.get("text"), str):
            texts.append(part["text"])
        elif "data" in part:
            arguments |= _object(part, "data")
        else:
            raise _refusal("CONTENT_TYPE_NOT_SUPPORTED")
    return (skill.from_text("\n".join(texts)) if texts else {}) | arguments


def _skills_of(agent: HubAgent) -> dict[str, ModelSkill]:
    return {skill.name.lower(): own for skill, own in agent.served.skills.items()}


def _object(parent: Json, name: str) -> Json:
    if not isinstance(value := parent.get(name), dict | None):
        raise malformed(f"`{name}` must be an object")
    return value or {}


def _refusal(reason: str) -> Invalid:
    return Invalid("a2a_refused", _ERRORS[reason][1], reason=reason)


def _describe_error(call: HubCall, fault: HubFault) -> tuple[int, Json]:
    """What HTTP has a status for keeps it. All else is an error of JSON-RPC alone."""
    status, reason = status_of(fault), fault.details.get("reason")
    number = _ERRORS[reason][0] if reason else {400: -32602, 413: -32600}.get(status, -32603)
    info = {"@type": "type.googleapis.com/google.rpc.ErrorInfo", "reason": fault.code.upper()}
    info |= {"reason": reason, "domain": "a2a-protocol.org"} if reason else {"domain": "aios"}
    error = {"code": number, "message": fault.message, "data": [info]}
    body = {"jsonrpc": "2.0", "id": call.state.get("id"), "error": error}
    return 200 if status == 400 else status, body


def _base64(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")
