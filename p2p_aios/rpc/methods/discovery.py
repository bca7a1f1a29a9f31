"""`rpc.discover`: a description of the interface for programs (OpenRPC, §"Service Discovery
Method")."""

from collections.abc import Mapping
from functools import cache
from typing import Any

from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.ledger.query import NoParameters
from p2p_aios.rpc.jsonrpc.openrpc import describe_interface
from p2p_aios.rpc.jsonrpc.registry import JSON, Method, Service, method


def make_discovery(methods: Mapping[str, Method], vocabulary: Vocabulary) -> Method:
    """The method that describes `methods`. These may still change until the first call."""

    @cache
    def document(version: int) -> dict[str, Any]:
        return describe_interface(methods.values(), vocabulary, version)

    @method("rpc.discover", NoParameters, JSON)
    async def discover(service: Service, _: NoParameters) -> dict[str, Any]:
        """Every method, parameter and result of this node, as an OpenRPC document."""
        return document(service.schema)

    return discover
