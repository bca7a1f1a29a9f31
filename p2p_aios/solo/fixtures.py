"""The fixtures of `aios contract test`: `pytest -p p2p_aios.solo.fixtures`."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:  # The fixtures import what they need, because this takes seconds.
    from p2p_aios.solo.contracts import ContractChain


@pytest.fixture
def chain() -> Iterator["ContractChain"]:
    from p2p_aios.solo.contracts import open_contract_chain

    with open_contract_chain() as opened:
        yield opened


@pytest.fixture(scope="module")
def code(request: pytest.FixtureRequest) -> bytes:
    """The contract in whose folder the test lies."""
    from p2p_aios.sdk.contracts.project import ABI, build_contract

    folders = request.path.parents
    return build_contract(next((each for each in folders if (each / ABI).exists()), folders[0]))
