"""All methods of the RPC: one for each query of the ledger, and those of this package.

The chain: `node`, `chain`, `transaction`, `proof`. Work: `compute`, `work`, `node_jobs`.
Bytes: `blob`, `objects`, `transit`.
"""

from typing import Final

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.rpc import topics
from p2p_aios.rpc.jsonrpc.openrpc import make_discovery
from p2p_aios.rpc.jsonrpc.registry import Method, answer_query
from p2p_aios.rpc.methods import (
    blob,
    chain,
    compute,
    node,
    node_jobs,
    objects,
    proof,
    transaction,
    transit,
    work,
)

_FAMILIES: Final = (
    node,
    node_jobs,
    chain,
    transaction,
    compute,
    work,
    blob,
    transit,
    objects,
    proof,
    topics,
)


def make_methods(rulebook: Rulebook) -> dict[str, Method]:
    """All methods by name. If a query needs more than the state, a method of this package replaces
    it."""
    methods = {query.name: answer_query(query) for query in rulebook.queries}
    methods |= {method.name: method for family in _FAMILIES for method in family.METHODS}
    methods["rpc.discover"] = make_discovery(methods, rulebook.vocabulary)
    return methods


METHODS: Final = make_methods(RULEBOOK)
"""The methods for the ledger of this version."""
