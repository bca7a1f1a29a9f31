"""A method of the RPC: a name, the types of its parameters and result, and a handler.

    @method("blob.has", NameBlob, bool)
    async def has_blob(service: Service, asked: NameBlob) -> bool:
        \"\"\"Whether this node itself has a blob.\"\"\"
        return await service.backend.has_blob(asked.cid)

Queries of the state need no handler: see `ledger.query` and `answer_query`.

Parameters are a frozen dataclass, which is read from JSON by its schema. Fields with a default are
optional. So the whole interface can be described from the registry alone.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import MISSING, dataclass, field, fields, make_dataclass, replace
from functools import cache
from pathlib import Path
from typing import Annotated, Any, Final, Protocol, cast

from p2p_aios.codec import schema
from p2p_aios.codec.versions import Since, record_fields
from p2p_aios.errors import AiosError, Invalid, require
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.fetches import Fetches
from p2p_aios.rpc.guests.uploads import UploadQuotas
from p2p_aios.rpc.http.caller import Caller
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.types.batch_api import SpendingKeys
from p2p_aios.types.node_jobs import JobAnswer, JobQuestion
from p2p_aios.units import Hash, Height


class JobService(Protocol):
    """Runs the jobs that the node pays: see `types.node_jobs`."""

    folder: Path
    disk: JobDisk
    api_keys: SpendingKeys
    is_confidential: bool
    """The default for batches."""

    async def ask(self, question: JobQuestion) -> JobAnswer: ...


@dataclass(frozen=True, slots=True)
class Service:
    """The objects that handlers use."""

    backend: Backend
    feed: Feed
    rulebook: Rulebook = RULEBOOK
    caller: Caller = field(default_factory=Caller)
    fetches: Fetches = field(default_factory=Fetches)
    """Counts what the node fetches from its peers for clients."""
    quotas: UploadQuotas | None = None
    """None if the server has no guests."""
    jobs: JobService | None = None

    def for_client(self, caller: Caller) -> "Service":
        """The same service, for the calls of one client."""
        return replace(self, caller=caller)

    def require_jobs(self) -> JobService:
        """Raises Invalid: `operator_only`, `jobs_off`, `unauthorized`."""
        why = "jobs that the node pays need the token of its operator"
        if self.caller.guest is not None:
            raise Invalid("operator_only", f"{why}; signing in is not enough")
        if self.jobs is None:
            raise Invalid(
                "jobs_off",
                "this node pays for no jobs; its operator can name a wallet in [jobs] of its "
                "configuration, or you pay with `aios job run`",
            )
        if self.caller.has_other_token:
            raise Invalid(
                "unauthorized",
                f"the token that you sent is not this node's; {why}, which is `rpc.token` of its "
                "configuration, and which `aios testnet env` prints for a testnet",
            )
        if not self.caller.has_token:
            raise Invalid("unauthorized", f"{why}: send `Authorization: Bearer $AIOS_TOKEN`")
        return self.jobs

    def uploading(self, size: int) -> AbstractAsyncContextManager[None]:
        """The context of an upload of the caller. Raises as `UploadQuotas.reserve`."""
        if self.caller.guest is None:
            return nullcontext()
        return require(self.quotas, "guests have quotas").reserve(self.caller.guest, size)


Handler = Callable[[Service, Any], Awaitable[Any]]
Prepare = Callable[[Service, Sequence[Any]], Awaitable[AiosError | None]]
"""Does work for several calls at once, before they run. Gets the parameters of each.
If it returns an error, all of them are refused with it, and none runs."""
JSON: Final = object()
"""The result of a method that returns JSON itself, in a form that no annotation describes."""


@dataclass(frozen=True, slots=True)
class Method:
    name: str
    parameters: type
    result: Any
    """Annotation for `schema.converter`, or JSON."""
    handle: Handler
    needs_token: bool
    """Whether a client needs the bearer token, if the node has one."""
    summary: str
    is_on_socket: bool = False
    """Whether it needs a WebSocket."""
    prepare: Prepare | None = None
    """Runs once for all calls in a message whose methods share it. If it fails, that changes no
    answer."""
    is_for_guests: bool = False
    """Whether an account that has signed in may call it, although it needs a token."""
    uses_wallet: bool = False
    """Whether it always needs the operator's token, also on loopback."""

    def write(self, result: Any) -> Any:
        """Convert the result of a handler to JSON."""
        return result if self.result is JSON else schema.to_json(result, self.result)


def method[P](
    name: str,
    parameters: type[P],
    result: Any,
    *,
    needs_token: bool = False,
    is_for_guests: bool = False,
    is_on_socket: bool = False,
    uses_wallet: bool = False,
    prepare: Callable[[Service, Sequence[P]], Awaitable[AiosError | None]] | None = None,
) -> Callable[[Callable[[Service, P], Awaitable[Any]]], Method]:
    """Make a method from a handler. The first line of its docstring is the summary."""

    def build(handle: Callable[[Service, P], Awaitable[Any]]) -> Method:
        summary = (handle.__doc__ or "").partition("\n")[0]
        return Method(
            name,
            parameters,
            result,
            handle,
            needs_token or uses_wallet,
            summary,
            is_on_socket,
            prepare,
            is_for_guests,
            uses_wallet,
        )

    return build


def read_parameters[P](kind: type[P], value: Any) -> P:
    """Read parameters by name (an object) or by position (an array). They may be missing.

    Raises Invalid: `params_invalid`, or the code of a malformed address, CID or amount.
    """
    try:
        return schema.from_json(kind, _with_defaults(kind, value))
    except Invalid as error:
        if error.code == "schema_mismatch":
            why = _describe_bad_hash(kind, _with_defaults(kind, value)) or error.message
            raise Invalid("params_invalid", why) from None
        raise
    except UnicodeEncodeError:
        raise Invalid("params_invalid", "a text contains half a surrogate pair") from None


def _describe_bad_hash(kind: type, given: dict[str, Any]) -> str:
    """Ids are pasted, or come from a variable of the shell that may be empty."""
    for own in record_fields(kind):
        text = given.get(own.name)
        if own.annotation in (Hash, Hash | None) and isinstance(text, str):
            rule = f"{own.name} must have 64 hexadecimal digits"
            if len(text) != 64:
                return f"{rule}, but it " + (f"has {len(text)} characters" if text else "is empty")
            if not re.fullmatch("[0-9a-fA-F]*", text):
                return f"{rule}, but it has other characters"
    return ""


def _with_defaults(kind: type, value: Any) -> dict[str, Any]:
    known = _defaults(kind)
    given = {} if value is None else value
    if isinstance(given, list):
        if len(given) > len(known):
            raise Invalid("params_invalid", f"at most {len(known)} parameters: {_signature(known)}")
        given = dict(zip(known, given, strict=False))
    if not isinstance(given, dict):
        raise Invalid("params_invalid", "params must be an object or an array, or missing")
    unknown = [str(name)[:64] for name in given if name not in known]
    missing = [name for name in known if name not in given and known[name] is MISSING]
    if unknown or missing:
        fault = f"unknown {unknown[0]!r}" if unknown else f"missing {missing[0]!r}"
        raise Invalid("params_invalid", f"{fault}; the parameters are {_signature(known)}")
    return _json_defaults(kind) | given


@cache
def _defaults(kind: type) -> dict[str, Any]:
    return {field.name: field.default for field in fields(kind)}


@cache
def _json_defaults(kind: type) -> dict[str, Any]:
    """The codec itself has the defaults of added fields."""
    return {
        field.name: schema.to_json(field.default, field.annotation)
        for field in record_fields(kind)
        if field.default is not MISSING and not field.is_added
    }


def _signature(known: dict[str, Any]) -> str:
    shown = [name if default is MISSING else f"{name}?" for name, default in known.items()]
    return ", ".join(shown) or "none"


def answer_query[P, V](query: Query[P, V]) -> Method:
    """The method that answers a query. It has the parameters of the query, and `height`."""

    names = [field.name for field in fields(cast(type, query.parameters))]

    async def handle(service: Service, given: Any) -> V:
        asked = query.parameters(**{name: getattr(given, name) for name in names})
        view = await service.backend.read(query, asked, given.height)
        return query.require(view, asked)

    parameters = with_height(cast(type, query.parameters))
    return Method(query.name, parameters, query.view, handle, False, query.summary)


@cache
def with_height(parameters: type) -> type:
    """The same parameters and `height`, which selects the state after this block. None: the latest.

    Added parameters follow `height`, because clients may give parameters by position.
    """
    released: list[Any] = []
    added: list[Any] = []
    for given in record_fields(parameters):
        if given.is_added:
            added.append(
                (given.name, Annotated[given.annotation, Since(given.since)], given.default)
            )
        else:
            released.append((given.name, given.annotation, given.default))
    height = ("height", Height | None, None)
    return make_dataclass(parameters.__name__, [*released, height, *added], frozen=True, slots=True)
