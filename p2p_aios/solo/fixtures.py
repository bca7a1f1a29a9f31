"""The fixtures of `aios contract test`: `pytest -p p2p_aios.solo.fixtures`."""

from collections.abc import Iterator

import pytest

from p2p_aios.sdk.contracts.project import ABI, build_contract
from p2p_aios.solo.contracts import ContractChain, open_contract_chain


@pytest.fixture
def chain() -> Iterator[ContractChain]:
    with open_contract_chain() as opened:
        yield opened


@pytest.fixture(scope="module")
def code(request: pytest.FixtureRequest) -> bytes:
    """The contract in whose folder the test lies."""
    folders = request.path.parents
    return build_contract(next((each for each in folders if (each / ABI).exists()), folders[0]))
