"""Makes RPC methods from the queries of the ledger."""

from dataclasses import fields, make_dataclass
from typing import Annotated, Any, TypeVar, cast

from p2p_aios.codec.versions import Since, record_fields
from p2p_aios.ledger.query import Query
from p2p_aios.rpc.jsonrpc.registry import Method, Service
from p2p_aios.units import Height

P = TypeVar("P")
V = TypeVar("V")


def answer_query(query: Query[P, V]) -> Method:
    """The method that answers a query. It has the parameters of the query, and `height`."""

    names = [field.name for field in fields(cast(type, query.parameters))]

    async def handle(service: Service, given: Any) -> V:
        asked = query.parameters(**{name: getattr(given, name) for name in names})
        view = await service.backend.read(query, asked, given.height)
        return query.require(view, asked)

    parameters = with_height(query.parameters)
    return Method(query.name, parameters, query.view, handle, False, query.summary)


def with_height(parameters: type) -> type:
    """The same parameters and `height`, which selects the state after this block. None: the latest.

    Added parameters follow `height`, because clients may give parameters by position.
    """
    released: list[Any] = []
    added: list[Any] = []
    for field in record_fields(parameters):
        if field.is_added:
            added.append(
                (field.name, Annotated[field.annotation, Since(field.since)], field.default)
            )
        else:
            released.append((field.name, field.annotation, field.default))
    height = ("height", Height | None, None)
    return make_dataclass(parameters.__name__, [*released, height, *added], frozen=True, slots=True)
