"""Describes the interface for programs, with an OpenRPC 1.3 document made from the registry.

Nothing in it is written by hand, so it always agrees with the node. Source: OpenRPC Specification
1.3.2 (spec.open-rpc.org).
"""

from collections.abc import Iterable, Mapping
from dataclasses import MISSING
from functools import cache
from typing import Any, Final

import p2p_aios
from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.codec.versions import SCHEMA_VERSION, record_fields
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.query import NoParameters
from p2p_aios.rpc.jsonrpc.faults import REFUSED, UNAVAILABLE
from p2p_aios.rpc.jsonrpc.jsonschema import Schemas
from p2p_aios.rpc.jsonrpc.registry import JSON, Method, Service, method

VERSION: Final = "1.3.2"
_SCHEMAS_AT: Final = "#/components/schemas/"
_ERRORS_AT: Final = "#/components/errors/"
_ERRORS: Final = {
    "Refused": {
        "code": REFUSED,
        "message": "The caller's fault; data.code is stable and data.kind is 'invalid'.",
    },
    "Unavailable": {
        "code": UNAVAILABLE,
        "message": "Try later or elsewhere; data.code is stable and data.kind is 'unavailable'.",
    },
}


def make_discovery(methods: Mapping[str, Method], vocabulary: Vocabulary) -> Method:
    """The method that describes `methods`. These may still change until the first call."""

    @cache
    def document() -> dict[str, Any]:
        return describe_interface(methods.values(), vocabulary)

    @method("rpc.discover", NoParameters, JSON)
    async def discover(_: Service, __: NoParameters) -> dict[str, Any]:
        """Every method, parameter and result of this node, as an OpenRPC document."""
        return document()

    return discover


def describe_interface(
    methods: Iterable[Method], vocabulary: Vocabulary = RULEBOOK.vocabulary
) -> dict[str, Any]:
    """The whole document, methods by name."""
    schemas = Schemas(_SCHEMAS_AT, vocabulary)
    described = [_describe(method, schemas) for method in methods]
    return {
        "openrpc": VERSION,
        "info": {
            "title": "AIOS node",
            "version": p2p_aios.__version__,
            "description": "JSON-RPC 2.0 at POST / and, with subscriptions, over WebSocket at /ws.",
            "x-schema-version": SCHEMA_VERSION,
        },
        "methods": sorted(described, key=lambda method: str(method["name"])),
        "components": {"schemas": dict(sorted(schemas.named.items())), "errors": _ERRORS},
    }


def _describe(method: Method, schemas: Schemas) -> dict[str, Any]:
    result = {} if method.result is JSON else schemas.of(method.result)
    return {
        "name": method.name,
        "summary": method.summary,
        "paramStructure": "either",
        "params": _parameters(method.parameters, schemas),
        "result": {"name": "result", "schema": result},
        "errors": [{"$ref": _ERRORS_AT + name} for name in _ERRORS],
        "x-needs-token": method.needs_token,
        "x-websocket-only": method.is_on_socket,
    }


def _parameters(kind: type, schemas: Schemas) -> list[dict[str, Any]]:
    described: list[dict[str, Any]] = []
    for field in record_fields(kind):
        is_required = field.default is MISSING
        value = schemas.of(field.annotation)
        if not is_required:
            # allOf, because draft 7 ignores everything next to a $ref.
            default = schema.to_json(field.default, field.annotation)
            value = {"allOf": [value], "default": default}
        described.append({"name": field.name, "required": is_required, "schema": value})
    return described
