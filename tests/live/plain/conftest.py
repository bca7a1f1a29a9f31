"""The shared testnet. A test must not expect a young chain, and must bring back what it stops."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest
import trio

from testnet.folder.creation import Wish
from tests.live.changed_testnet import LAGGING
from tests.live.standing_testnet import Standing, standing_testnet


class SharedTestnet(ExitStack):
    """It starts when a test needs it. After `close`, the next test gets a new one."""

    def __init__(self, folders: pytest.TempPathFactory) -> None:
        super().__init__()
        self._folders = folders
        self._running: list[Standing] = []

    def get(self) -> Standing:
        if not self._running:
            root, wish = (
                self._folders.mktemp("plain") / "net",
                Wish(workers=0, has_ray=False, voting_s=15),
            )
            self._running.append(self.enter_context(standing_testnet(root, wish, LAGGING)))
            self.callback(self._running.clear)
        return self._running[0]


@pytest.fixture(scope="package")
def shared_testnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SharedTestnet]:
    with SharedTestnet(tmp_path_factory) as shared:
        yield shared


@pytest.fixture
def testnet(shared_testnet: SharedTestnet, request: pytest.FixtureRequest) -> Iterator[Standing]:
    """All its nodes answer and have caught up. A test that fails may leave it in any state, so the
    next one gets another."""
    standing, failures = shared_testnet.get(), request.session.testsfailed
    trio.run(standing.catch_up)
    yield standing
    if request.session.testsfailed > failures:
        shared_testnet.close()
