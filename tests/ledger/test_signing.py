"""Fee and expiry of a new transaction are chosen in one place, and the chain takes them."""

import ast
from pathlib import Path

import pytest

from p2p_aios.ledger import signing as terms
from tests.sources import nodes_of, python_files, shown

pytestmark = pytest.mark.xdist_group("sources")
CHOOSING = {"TransactionBody", "fee_min"}
"""Calls of whoever writes or prices a transaction."""
ELSEWHERE = {
    "compute/contributor/agent.py": "signs on the terms that it is given",
    "p2p_aios/sdk/joining.py": "a guest cannot read the chain: the node names the terms",
    "testnet/lab/economy/market.py": "simulates accounts without signatures",
    "testnet/lab/bench/ledger/chain.py": "makes bytes that no ledger reads",
}


def chooses(path: Path) -> bool:
    calls = [node.func for node in nodes_of(path) if isinstance(node, ast.Call)]
    names = {call.id for call in calls if isinstance(call, ast.Name)}
    prices = {node.attr for node in nodes_of(path) if isinstance(node, ast.Attribute)}
    return bool(names & CHOOSING) or "fee_per_byte" in prices


def test_nobody_else_chooses_terms() -> None:
    files = python_files("p2p_aios", "compute", "testnet")
    assert chooses(Path(terms.__file__))
    found = {shown(path) for path in files if chooses(path)}
    assert {name for name in found if not name.startswith("p2p_aios/ledger/")} == set(ELSEWHERE)
