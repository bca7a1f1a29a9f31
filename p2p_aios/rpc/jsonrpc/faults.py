"""Converts errors to JSON-RPC 2.0 (§5.1 of its specification).

Protocol errors have the standard numbers. Everything else is -32000 (the caller's fault) or -32001
(try later). `data` always contains our stable code, its kind (`invalid` or `unavailable`) and its
traits (`errors.Trait`). Programs use the traits to decide what to do.
"""

from typing import Any, Final

from p2p_aios.errors import AiosError, Trait, Unavailable

PARSE_ERROR: Final = -32700
INVALID_REQUEST: Final = -32600
METHOD_NOT_FOUND: Final = -32601
INVALID_PARAMS: Final = -32602
INTERNAL_ERROR: Final = -32603
REFUSED: Final = -32000
UNAVAILABLE: Final = -32001

_NUMBERS: Final = {
    "json_malformed": PARSE_ERROR,
    "request_malformed": INVALID_REQUEST,
    "unknown_method": METHOD_NOT_FOUND,
    "params_invalid": INVALID_PARAMS,
    "internal_error": INTERNAL_ERROR,
}
"""The codes of protocol errors, with their standard numbers."""
_TRAIT_NAMES: Final = {trait: trait.name.lower() for trait in Trait}


def error_object(fault: AiosError) -> dict[str, Any]:
    """The `error` member of a response."""
    otherwise = UNAVAILABLE if isinstance(fault, Unavailable) else REFUSED
    traits = [_TRAIT_NAMES[trait] for trait in sorted(fault.traits)]
    data = {**fault.details, "code": fault.code, "kind": fault.kind, "traits": traits}
    return {"code": _NUMBERS.get(fault.code, otherwise), "message": fault.message, "data": data}


def error_response(fault: AiosError, id: Any = None) -> dict[str, Any]:
    """A complete response with an error. `id` is null if the id of the request is unknown."""
    return {"jsonrpc": "2.0", "error": error_object(fault), "id": id}
