"""Asks the agents of a hub, pays for it, and checks that the receipts are signed."""

import json
import os
import socket
import ssl
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import httpx2

from compute.answers.api import (
    DEFAULT_OPTIONS,
    DEPTH_HEADER,
    OFFERING,
    SAMPLERS,
    THOUGHT,
    asked_input,
    find_breaks,
    pixel_arguments,
    read_samplers,
    read_schema,
    read_thinking,
    split_thought,
    tools,
    without_thinking,
)
from compute.answers.envelopes import compare_envelope
from compute.answers.receipts import RECEIPT_BYTES_MAX, AnswerReceipt, parse_receipt
from compute.answers.skills import PIXELS, PIXELS_BYTES_MAX, TOKENS, Json, canonical, parse_object
from compute.sdk.vouchers import (
    ANSWER_S_MAX,
    REQUIRED_HEADER,
    SIGNATURE_HEADER,
    VoucherPurse,
    decode_header,
    encode_header,
    payee_of,
)
from p2p_aios.codec.cid import format_cid
from p2p_aios.codec.url import check_token, parse_url
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.sdk.outbound import blame_proxy, httpx_options
from p2p_aios.system.tls import require_encryption
from p2p_aios.types.answers import Skill

CONNECT_S_MAX: Final = 10
SILENCE_S_MAX: Final = 86_400
"""Before a free answer. A large model can need hours for a prompt, or for another caller's."""
_PROBING: Final = [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)] + [
    (socket.IPPROTO_TCP, getattr(socket, name), 60)
    for name in ("TCP_KEEPIDLE", "TCP_KEEPALIVE", "TCP_KEEPINTVL")  # The second is of macOS.
    if hasattr(socket, name)
]
"""A probe each minute finds a lost hub, and keeps routers from forgetting a silent connection."""
_JSON: Final = {"content-type": "application/json"}
_ABSENT: Final[Json] = {
    **dict.fromkeys(("messages", "prompt", "logprobs", "truncate", "schema")),
    "stop": [],
    "echo": False,
}
"""What it means if the input of a language model lacks these. A hub may not add or drop them."""
_Listeners = dict[str, Callable[[str], None] | None]
"""By the field that has their pieces in the events of a stream. Empty without a stream."""
FindPurse = Callable[[int], Awaitable[VoucherPurse]]
"""Gets the number of the agent that wants to be paid."""


@dataclass(frozen=True, slots=True)
class HubReply:
    output: Json
    fairness: Json | None
    """As the hub tells it. `verify_answer` proves the figures."""
    receipt: AnswerReceipt
    odd_values: tuple[Json, ...] = ()
    """As the hub tells them: each has a `feature` and its `problem`."""
    tools_unused: bool = False
    """Whether the model was not shown the tools that it was free to call."""
    schema_narrowed: str = ""
    """As the hub tells it: what a schema allows, but the model could not write."""


class HubClient:
    """Its methods raise the errors of the hub, and Unavailable: `hub_unreachable`, `hub_faulty`."""

    def __init__(
        self,
        url: str,
        api_key: str | None = None,
        *,
        depth: int = 0,
        bytes_max: int = RECEIPT_BYTES_MAX,
    ) -> None:
        """depth: for a hub whose agent asks: through how many agents the question has come.
        bytes_max: of an answer.

        Raises Invalid: `url_malformed`, `token_malformed`, `tls_required`; and as `httpx_options`.
        """
        self.url = parse_url(url).removesuffix("/v1")
        if api_key:
            require_encryption(self.url, "the API key")
        self._bytes_max = bytes_max
        bearer = api_key and f"Bearer {check_token(api_key, 'the API key')}".encode()
        self._http = httpx2.AsyncClient(
            headers={b"accept-encoding": b"identity"}
            | ({b"authorization": bearer} if bearer else {})
            | ({DEPTH_HEADER.encode(): b"%d" % depth} if depth else {}),
            timeout=httpx2.Timeout(ANSWER_S_MAX, connect=CONNECT_S_MAX),
            transport=httpx2.AsyncHTTPTransport(socket_options=_PROBING, **httpx_options(self.url)),
            trust_env=False,
        )

    async def __aenter__(self) -> "HubClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.aclose()

    async def describe(self, name: str) -> Json:
        """Its model, price and skills, with their JSON Schemas."""
        async with self._open("GET", _path_of(name)) as response:
            return _parse(await self._read(response))

    async def read_image(self, name: str, file: str | os.PathLike[str] | bytes) -> Json:
        """The arguments for an agent of images. Only resized pixels leave, and no metadata.

        Raises Invalid(`skill_missing`), and as `read_image`.
        """
        from compute.images.decoding import read_image
        from compute.images.squares import read_square

        source = file if isinstance(file, bytes) else Path(file)
        match (await self.describe(name)).get("image"):
            case None:
                raise Invalid("skill_missing", "this agent takes no images")
            case {"side": int(side), "window": None | [int(), int()] as window} if (
                0 < 4 * side * abs(side) < PIXELS_BYTES_MAX
                and (not window or window[0] < window[1])
            ):
                pixels = read_image(source, side, window and (window[0], window[1]))
                return pixel_arguments(pixels.tobytes())
            case described if square := read_square(described):
                return pixel_arguments(square.shaping.apply(read_image(source, None)).tobytes())
        raise _faulty("it describes its images wrongly")

    async def add_proofs(self, reply: HubReply) -> HubReply:
        """If the agent serves a folder, the receipt can then be checked without it, or a chain."""
        return replace(reply, receipt=await self.with_proofs(reply.receipt))

    async def with_proofs(self, receipt: AnswerReceipt) -> AnswerReceipt:
        """The same for a receipt from any client. The hub learns only the name of its agent."""
        claim = receipt.claim
        agent = {} if claim.agent else await self.describe(claim.name)
        if not agent.get("has_proofs") or agent.get("weights") != format_cid(claim.weights):
            return receipt
        async with self._open("GET", f"{_path_of(claim.name)}/proofs") as response:
            return replace(receipt, proofs=b64encode(await self._read(response)).decode())

    async def fetch_receipt(self, id: str) -> AnswerReceipt:
        """The receipt of a recent answer to this API key, by the answer's id, with its proofs."""
        async with self._open("GET", f"v1/receipts/{quote(id, '')}") as response:
            return _signed_in(_parse(await self._read(response)))

    async def find_receipt(
        self,
        name: str,
        message: str | None = None,
        arguments: Json | None = None,
        *,
        skill: str | None = None,
    ) -> AnswerReceipt:
        """The same by the question, as `ask` takes it. This needs a secret API key."""
        asked = {"model": name, "message": message, "arguments": arguments, "skill": skill}
        async with self._open(
            "POST", "v1/receipts", content=_encode(asked), headers=_JSON
        ) as response:
            receipt = _signed_in(_parse(await self._read(response)))
        _check_question(receipt, name, asked | {"arguments": (arguments or {}) | {"seed": None}})
        return receipt

    async def ask(
        self,
        name: str,
        message: str | None = None,
        arguments: Json | None = None,
        *,
        skill: str | None = None,
        on_text: Callable[[str], None] | None = None,
        purse: VoucherPurse | FindPurse | None = None,
        writes_off: bool = False,
        on_thought: Callable[[str], None] | None = None,
    ) -> HubReply:
        """message: what a person would type. arguments: by the skill's schema; they go first.
        on_text, on_thought: get the pieces of a chat's text, and of the thought before it.
        writes_off: pay on, although an answer is missing.

        Raises Invalid: `payment_required`, `payment_unanswered`.
        """
        fields = {"message": message, "arguments": arguments, "skill": skill}
        listeners = {"piece": on_text, THOUGHT: on_thought} if on_text or on_thought else {}
        body = _encode(fields | {"stream": bool(listeners)})
        if not isinstance(purse, VoucherPurse):
            try:
                return await self._call(name, body, listeners, {})
            except Invalid as fault:
                payee = payee_of(fault.details.get("required"))
                if purse is None or payee is None:
                    raise
            purse = await purse(payee)
        if purse.agent.spec.name != name:
            raise _faulty(f"it wants the voucher of agent {purse.agent.number}, which is another")
        try:
            return await self._pay(name, body, listeners, purse)
        except Invalid as fault:
            if (spent := purse.find_spent(fault.details.get("required", {}))) is None:
                raise
        if not writes_off:
            raise purse.unanswered(spent)
        purse.write_off(spent)
        return await self._pay(name, body, listeners, purse)

    async def _pay(
        self, name: str, body: bytes, listeners: _Listeners, purse: VoucherPurse
    ) -> HubReply:
        async with purse.paying() as payment:
            answer = await self._call(
                name, body, listeners, {SIGNATURE_HEADER: encode_header(payment)}
            )
            signed, agent = answer.receipt.signed, purse.agent
            own = (purse.chain, agent.spec.public_key, agent.number)
            if (signed.chain, signed.signer, signed.claim.agent) != own:
                raise _faulty("its receipt is not from the agent that was paid")
            return answer

    async def _call(
        self, name: str, body: bytes, listeners: _Listeners, headers: dict[str, str]
    ) -> HubReply:
        pieces: dict[str, list[str]] = {key: [] for key in listeners}

        def tell(event: Json) -> None:
            for key, listener in listeners.items():
                if (piece := event.get(key)) and isinstance(piece, str):
                    pieces[key].append(piece)
                    if listener is not None:
                        listener(piece)

        wait_s = ANSWER_S_MAX if SIGNATURE_HEADER in headers else SILENCE_S_MAX
        timeout = httpx2.Timeout(ANSWER_S_MAX, connect=CONNECT_S_MAX, read=wait_s)
        async with self._open(
            "POST", _path_of(name), content=body, headers=headers | _JSON, timeout=timeout
        ) as response:
            last = await self._read(response, tell if listeners else None)
        result = _parse(last)
        if "error" in result:
            raise _fault_in(result, 503, {})
        receipt = _signed_in(result)
        signed = {"piece": receipt.output.get("text", ""), THOUGHT: receipt.output.get(THOUGHT, "")}
        if any("".join(told) != signed[key] for key, told in pieces.items()):
            raise _faulty("the text that it has streamed is not the one that it has signed")
        _check_question(receipt, name, parse_object(body, "the question"))
        fairness, odd = result.get("fairness"), result.get("odd_values")
        fairness = fairness if type(fairness) is dict else None
        odd = tuple(odd) if type(odd) is list else ()
        narrowed = str(result.get("schema_narrowed", ""))
        return HubReply(receipt.output, fairness, receipt, odd, "tools_unused" in result, narrowed)

    @asynccontextmanager
    async def _open(self, method: str, path: str, **more: Any) -> AsyncIterator[httpx2.Response]:
        try:
            async with self._http.stream(method, f"{self.url}/{path}", **more) as response:
                if response.status_code != 200:
                    required = decode_header(response.headers.get(REQUIRED_HEADER, ""))
                    raise _fault_in(
                        _parse(await self._read(response)), response.status_code, required
                    )
                yield response
        except httpx2.HTTPError as error:
            why = f"no hub answers at {self.url} ({_describe(error)}){blame_proxy(self.url, error)}"
            raise Unavailable("hub_unreachable", why, Trait.AGAIN) from None

    async def _read(
        self, response: httpx2.Response, on_event: Callable[[Json], None] | None = None
    ) -> bytes:
        """The body, or with `on_event` the last of its events."""
        rest, last, size = bytearray(), b"", 0
        async for part in response.aiter_raw():
            rest += part
            if (size := size + len(part)) > self._bytes_max:
                raise _faulty("its answer is too long")
            if on_event is not None and b"\n" in part:
                *lines, rest = rest.split(b"\n")
                for line in filter(None, lines):
                    last = bytes(line.removeprefix(b"data: "))
                    on_event(_parse(last))
        return last or bytes(rest)


def _path_of(name: str) -> str:
    return f"agents/{quote(name, '')}"


def _encode(question: Json) -> bytes:
    """Unsorted, because the order of a schema can change the answer. Raises as `canonical`."""
    canonical(question)
    return json.dumps(question, ensure_ascii=False, separators=(",", ":")).encode()


def _signed_in(result: Json) -> AnswerReceipt:
    try:
        receipt = parse_receipt(result)
    except Invalid as fault:
        raise _faulty(fault.message) from None
    forgeries = [why for own in receipt.batch for why in own.find_forgeries() or find_breaks(own)]
    for why in forgeries or compare_envelope(receipt, {})[0]:
        raise _faulty(why)
    return receipt


def _check_question(receipt: AnswerReceipt, name: str, asked: Json) -> None:
    base = receipt.claim.base
    names = (receipt.claim.name, *((base.title, base.name) if base else ()))
    if name not in names or not _is_about(receipt, asked):
        raise _faulty("it has answered another question")


def _is_about(receipt: AnswerReceipt, asked: Json) -> bool:
    """Whether the input keeps what was asked, as far as that can be told without the model."""
    input, skill = asked_input(receipt), receipt.claim.skill
    given, message = Json(), asked["message"]
    if message is not None and skill in (Skill.CLASSIFY, Skill.EMBED):
        given = {"text": message}
    elif message is not None and skill is Skill.CHAT:
        given = {"messages": [{"role": "user", "content": message}]}
    elif message is not None and skill is Skill.COMPLETE:
        given = {"prompt": message}
    elif message is not None:
        with suppress(Invalid):
            given = parse_object(message, "the message")
        if skill is Skill.DECIDE and receipt.claim.base and PIXELS not in input:
            # A graph takes a plain message as its only text, whatever that is called.
            texts = [value for name, value in input.items() if name != TOKENS]
            if texts == [message]:
                given = {}
            elif not given or receipt.has_hub_tokens:
                return False
    given |= asked["arguments"] or {}
    given = {name: value for name, value in given.items() if value is not None}
    try:
        if skill is Skill.CHAT:
            if not _keeps_offer(receipt, given):
                return False
            given = _as_read(given, input)
        if skill in (Skill.CHAT, Skill.COMPLETE):
            signed = {name: input[name] for name in SAMPLERS if name in input}
            if canonical(read_samplers(given)) != canonical(signed):
                return False
            given = {name: value for name, value in given.items() if name not in SAMPLERS}
    except Invalid:
        return False
    if skill in (Skill.CHAT, Skill.COMPLETE, Skill.EMBED):
        input, given = _ABSENT | input, _ABSENT | given
    given = DEFAULT_OPTIONS.get(skill, {}) | given
    if skill in (Skill.CHAT, Skill.COMPLETE):
        input = input | {"seed": receipt.claim.seed}
    is_skill = asked["skill"] in (None, skill.name.lower())
    return is_skill and all(input.get(name, value) == value for name, value in given.items())


def _keeps_offer(receipt: AnswerReceipt, chat: Json) -> bool:
    """An agent may leave out tools that it need not call. If it gets none, it may use its own."""
    offer = {name: receipt.input[name] for name in OFFERING if name in receipt.input}
    if offer and chat.get("tools"):
        return offer == tools.read_offer(chat)
    return tools.read_choice(chat) in ("auto", "none") and "tool_calls" not in receipt.output


def _as_read(chat: Json, input: Json) -> Json:
    """Without its tools, in the form that a receipt has. input: that of the receipt."""
    read = {name: value for name, value in without_thinking(chat).items() if name not in OFFERING}
    if "schema" in chat:
        read["schema"] = read_schema(chat["schema"], "schema")
    read["messages"] = [
        tools.read_tool_message(message) if tools.is_about_tools(message) else message
        for message in read.get("messages", ())
    ]
    if input == without_thinking(input):  # An agent that cannot think leaves all that out.
        return read
    thoughts = (split_thought(message)[1] for message in chat.get("messages", ()))
    read["messages"] = [
        message | {THOUGHT: thought} if thought else message
        for message, thought in zip(read["messages"], thoughts, strict=True)
    ]
    return read | read_thinking(chat)


def _parse(body: bytes) -> Json:
    try:
        return parse_object(body, "its answer")
    except Invalid as fault:
        raise _faulty(fault.message) from None


def _fault_in(body: Json, status: int, required: Json) -> Invalid | Unavailable:
    error = body.get("error")
    code, message = (error.get("code"), error.get("message")) if type(error) is dict else (0, 0)
    if not (isinstance(code, str) and code.isidentifier() and isinstance(message, str)):
        return _faulty(f"it answers with the status {status}")
    if status == 429 or status >= 500:
        return Unavailable(code[:64], message[:1000], Trait.AGAIN)
    return Invalid(code[:64], message[:1000], **({"required": required} if required else {}))


def _describe(error: BaseException) -> str:
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, ssl.SSLCertVerificationError):
        cause = cause.__cause__ or cause.__context__
    if isinstance(error, httpx2.ProxyError):
        return "no tunnel"
    if cause is None:
        return str(error) or type(error).__name__
    return f"its certificate is not trusted: {cause.verify_message}; see $AIOS_CA_FILE"


def _faulty(why: str) -> Unavailable:
    return Unavailable("hub_faulty", f"this is no proper hub: {why}")
