"""The released program, for tests that set it against today's."""

import pytest

from tests.releases.old_program import Program, share_release


@pytest.fixture(scope="session")
def released(tmp_path_factory: pytest.TempPathFactory) -> Program:
    return share_release("023ca4c", tmp_path_factory)
