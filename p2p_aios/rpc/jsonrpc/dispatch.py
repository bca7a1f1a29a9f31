"""Answers JSON-RPC 2.0 messages. A message and its answer are bytes.

The calls of a message run one after the other, in order. So one message can submit several
transactions of one account. The limits for time and for the size of the answer apply to the whole
message.
"""

import json
import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from math import isfinite
from typing import Any, Final, NoReturn

import trio

from p2p_aios.errors import AiosError, Corrupt, Invalid, Trait, Unavailable
from p2p_aios.rpc.chain.reading import count_reading
from p2p_aios.rpc.config import BATCH_MAX
from p2p_aios.rpc.http.caller import Caller, unauthorized
from p2p_aios.rpc.jsonrpc.faults import error_response
from p2p_aios.rpc.jsonrpc.registry import Method, Prepare, Service, read_parameters

SUCCESS: Final = "ok"
OTHER: Final = "other"
"""Used instead of a method's name for unknown methods, and for messages that are refused as a
whole."""
VALUES_PER_CALL_MAX: Final = 64
"""Largest number of JSON values in a message, for each call that it may contain. The whole message
is parsed at once, and many small values take much longer than one text of the same size."""
ANSWER_BYTES_MAX: Final = 16 << 20
"""Largest answer to one message. Calls that exceed it are refused."""
TURN_S_MAX: Final = 0.002
"""How long the calls of a batch run before all other tasks get their turn, above all consensus."""
SHARED_TURN_S_MAX: Final = 0.0005
"""The same while another client waits. A change of turns costs more than a cheap call."""
BYTES_PER_CALL: Final = 4096
"""Number of bytes in messages and answers that count as one call. The largest ones take tenths of a
second."""
READ_BYTES_PER_CALL: Final = 32 << 10
"""The same for what is read from disk and decoded."""
RATE_LIMITED_S: Final = 0.5
"""Delay before a client is told that it sends too many calls. To refuse them at once would cost as
much work as to answer them."""
MESSAGE_S_MAX: Final = 30
"""Time limit for all calls of a message together."""
WALLET_MESSAGE_S_MAX: Final = 600
"""The same with a call of the operator to the job service, which may have to start first."""
_NOTIFICATION: Final = object()
_ENCODER: Final = json.JSONEncoder(separators=(",", ":"), default=str)

log = logging.getLogger(__name__)


class CallMeter:
    """Figures since the node started. Only known methods and codes are counted, so their number is
    limited."""

    def __init__(self) -> None:
        self.calls: dict[tuple[str, str], int] = {}
        """Number of calls for each method and result (SUCCESS or an error code)."""
        self.seconds: dict[str, float] = {}
        """Total duration of all calls for each method, including waits."""

    def note(self, method: str, code: str, seconds: float = 0.0) -> None:
        """Count a call that has ended."""
        self.calls[method, code] = self.calls.get((method, code), 0) + 1
        self.seconds[method] = self.seconds.get(method, 0.0) + seconds


@dataclass(frozen=True, slots=True)
class ParsedCall:
    """One call of a message after parsing."""

    id: Any
    method: Method | None
    """None if there is no method with this name, or if the call is malformed."""
    asked: Any
    """Its parameters, or the Invalid with which it is refused."""
    prepare: Prepare | None = None
    """That of its method, unless it is refused."""


@dataclass(frozen=True, slots=True)
class CallDispatcher:
    """Runs the calls of one client."""

    service: Service
    methods: Mapping[str, Method]
    is_authorized: bool
    """Whether the client has the rights of the operator."""
    batch_max: int = BATCH_MAX
    charge: Callable[[int], None] = lambda _: None
    """Called with the number of calls before they run. Can raise Unavailable(`rate_limited`)."""
    charge_afterwards: Callable[[int], None] = lambda _: None
    """Called with the additional cost of a large message and its answer, as a number of calls."""
    meter: CallMeter = field(default_factory=CallMeter)
    take_turn: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    """Lets other tasks run, and returns when it is the client's turn."""
    is_awaited: Callable[[], bool] = lambda: False
    """Whether another client waits for its turn."""

    async def answer(self, message: bytes) -> bytes | None:
        """Answer one message. Returns None if it contains only notifications.

        Raises only Corrupt. All other errors are part of the answer.
        """
        await self.take_turn()
        with count_reading() as reading:
            answer = await self._answer(message)
        sent = len(message) + len(answer or b"")
        self.charge_afterwards(sent // BYTES_PER_CALL + reading.bytes // READ_BYTES_PER_CALL)
        return answer

    async def _answer(self, message: bytes) -> bytes | None:
        try:
            # A message that cannot be parsed counts as one call, and a batch as the number of its
            # calls.
            self.charge(1)
            values_max = VALUES_PER_CALL_MAX * self.batch_max
            if self.service.caller.has_token:  # for the rows of `job.run`
                values_max = len(message)
            request = parse_json(message, values_max)
            if not isinstance(request, list):
                return await self._answer_calls([request])
            if not request:
                raise Invalid("request_malformed", "a batch must contain at least one call")
            if len(request) > self.batch_max:
                raise Invalid("batch_too_large", f"a batch has at most {self.batch_max} calls")
            self.charge(len(request) - 1)
        except (Invalid, Unavailable) as fault:
            self.meter.note(OTHER, fault.code)
            if fault.has(Trait.AGAIN):
                await trio.sleep(RATE_LIMITED_S)
            return write_json(error_response(fault))
        answers = await self._answer_calls(request)
        return None if answers is None else b"[" + answers + b"]"

    async def _answer_calls(self, requests: list[Any]) -> bytes | None:
        begun_s = trio.current_time()
        turn = _Turn(self.take_turn, self.is_awaited)
        calls: list[ParsedCall] = []
        for request in requests:
            calls.append(self._read(request))
            await turn.pass_on()
        answers: list[bytes | None] = []
        room = ANSWER_BYTES_MAX
        uses_wallet = any(call.method and call.method.uses_wallet for call in calls)
        is_patient = uses_wallet and self.service.caller.has_token
        seconds_max = WALLET_MESSAGE_S_MAX if is_patient else MESSAGE_S_MAX
        with trio.move_on_at(begun_s + seconds_max):
            refusals = await self._prepare(calls)
            for call in calls:
                if call.prepare and (refusal := refusals.get(call.prepare)):
                    answer = self._refuse(call, refusal)
                else:
                    answer = await self._answer_call(call, room)
                answers.append(answer)
                room -= len(answer or b"")
                await turn.pass_on()
        late = Unavailable("deadline_exceeded", f"no answer within {seconds_max} s; ask again")
        answers += [self._refuse(call, late) for call in calls[len(answers) :]]
        return b",".join(filter(None, answers)) or None

    def _read(self, request: Any) -> ParsedCall:
        id, method = None, None
        try:
            name, params, id = _read_request(request)
            method = self.methods.get(name)
            if method is None:
                raise Invalid("unknown_method", f"there is no method {name[:64]!r}")
            if method.uses_wallet:
                self.service.require_jobs()
            if method.needs_token and not self.is_authorized:
                _require_guest(method, self.service.caller)
            return ParsedCall(
                id, method, read_parameters(method.parameters, params), method.prepare
            )
        except Invalid as fault:
            return ParsedCall(id, method, fault)

    async def _prepare(self, calls: Sequence[ParsedCall]) -> dict[Prepare, AiosError | None]:
        refusals: dict[Prepare, AiosError | None] = {}
        together: dict[Prepare, list[Any]] = {}
        for call in calls:
            if call.prepare:
                together.setdefault(call.prepare, []).append(call.asked)
        for prepare, asked in together.items():
            if len(asked) == 1:
                continue
            try:
                refusals[prepare] = await prepare(self.service, asked)
            except Corrupt:
                raise
            except Exception:
                # Boundary: if this fails, each call still does the same work for itself.
                log.exception("rpc preparation of %d calls failed", len(asked))
        return refusals

    async def _answer_call(self, call: ParsedCall, room: int) -> bytes | None:
        if call.method is None or isinstance(call.asked, Invalid):
            return self._refuse(call, call.asked)
        begun_s = time.perf_counter()
        try:
            result = await self._run(call.method, call.asked)
            answer = _write_result(call.id, result)
            if len(answer) > room:
                raise Invalid(
                    "answer_too_large", "the answer is too large; ask for a smaller page or batch"
                )
        except Corrupt:
            raise
        except AiosError as fault:
            return self._refuse(call, fault, time.perf_counter() - begun_s)
        self.meter.note(call.method.name, SUCCESS, time.perf_counter() - begun_s)
        return answer or None

    def _refuse(self, call: ParsedCall, fault: AiosError, seconds: float = 0.0) -> bytes | None:
        self.meter.note(OTHER if call.method is None else call.method.name, fault.code, seconds)
        # A call without a readable id is also answered, with the id null (JSON-RPC §5).
        return None if call.id is _NOTIFICATION else write_json(error_response(fault, call.id))

    async def _run(self, method: Method, parameters: Any) -> Any:
        try:
            return method.write(await method.handle(self.service, parameters))
        except AiosError:
            raise
        except Exception:
            # Boundary: an error in one handler must not stop the node for all others.
            log.exception("rpc method=%s failed", method.name)
            raise Unavailable(
                "internal_error",
                "the node failed; its log shows the reason",
                Trait.ELSEWHERE,
                Trait.UNDECIDED,
            ) from None


def _require_guest(method: Method, caller: Caller) -> None:
    """Raises Invalid: `unauthorized`, `operator_only`."""
    if caller.guest is None:
        raise unauthorized(method.name)
    if not method.is_for_guests:
        raise Invalid(
            "operator_only",
            f"{method.name} needs the token of the node's operator; signing in is not enough",
        )


class _Turn:
    """A piece of work that pauses regularly, so that other tasks can run."""

    def __init__(self, take: Callable[[], Awaitable[None]], is_awaited: Callable[[], bool]) -> None:
        self._take = take
        self._is_awaited = is_awaited
        self._begun_s = time.perf_counter()

    async def pass_on(self) -> None:
        """Let other tasks run if this turn is over."""
        took_s = time.perf_counter() - self._begun_s
        if took_s > TURN_S_MAX or (took_s > SHARED_TURN_S_MAX and self._is_awaited()):
            await self._take()
            self._begun_s = time.perf_counter()


def parse_json(message: bytes, values_max: int) -> Any:
    """Parse strict JSON: UTF-8, no NaN or Infinity, and about `values_max` values at most.

    Raises Invalid(`json_malformed`).
    """
    if sum(map(message.count, b",[{")) > values_max:  # one before almost every value
        raise Invalid("json_malformed", "the message contains too many values")
    try:
        return json.loads(message.decode(), parse_constant=_refuse_constant)
    except (ValueError, RecursionError) as error:
        reason = "nested too deeply" if isinstance(error, RecursionError) else str(error)
        raise Invalid("json_malformed", f"not JSON: {reason[:200]}") from None


def write_json(value: Any) -> bytes:
    """Compact JSON. Values in the `details` of an error that JSON does not know become text."""
    return _ENCODER.encode(value).encode("ascii")


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


def _write_result(id: Any, result: Any) -> bytes:
    """Empty for a notification."""
    if id is _NOTIFICATION:
        return b""
    return write_json({"jsonrpc": "2.0", "result": result, "id": id})


def _read_request(call: Any) -> tuple[str, Any, Any]:
    if not isinstance(call, dict) or call.get("jsonrpc") != "2.0":
        raise Invalid("request_malformed", 'a call must be an object with "jsonrpc": "2.0"')
    name, id = call.get("method"), call.get("id", _NOTIFICATION)
    if not isinstance(name, str):
        raise Invalid("request_malformed", "method must be a string")
    if id is not _NOTIFICATION and type(id) not in (str, int, float, type(None)):
        raise Invalid("request_malformed", "id must be a string, a number or null")
    if isinstance(id, float) and not isfinite(id):  # 1e999 is JSON, but Python reads infinity
        raise Invalid("request_malformed", "id is too large")
    return name, call.get("params"), id
