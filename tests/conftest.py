"""Fixtures that every folder of tests may use."""

import gc
import json
import os
import signal
import sys
from collections.abc import AsyncIterator, Iterator
from functools import cache
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import httpx
import hypothesis
import pytest

from p2p_aios.crypto import pkcs8
from p2p_aios.system.names import remember_names
from p2p_aios.system.process import spare_collector
from testnet.folder import ports
from tests import deadline, waiting
from tests.examples import FAST, FULL
from tests.journal import PromptFailures, Stopwatch
from tests.schedule import PARTS, WAITING_WORKERS, Schedule

if TYPE_CHECKING:
    from p2p_aios.solo.chain import Solo

ROOT = Path(__file__).parent.parent

# Set before numpy is loaded: the matrices of the tests are small, and threads only slow them down.
os.environ.setdefault("OMP_NUM_THREADS", "1")
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")

# A proxy of the machine would get the requests for the names that tests make up.
for variable in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[variable]

# The tests start hundreds of processes. Only the first that imports a module should compile it.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

WORKER_PORTS = range(61_000, 65_000, 500)
"""The first port of each worker: above those of outgoing connections, and those that Ray keeps."""
NAMED_LENGTH = 60
"""Longest text or bytes that name a parametrized test by their content."""

# Shrunk failures print their own reproduction; a time limit per example would only measure how
# busy the machine is.
UNTIMED = hypothesis.settings(
    deadline=None, print_blob=True, suppress_health_check=[hypothesis.HealthCheck.too_slow]
)
hypothesis.settings.register_profile("full", UNTIMED, max_examples=FULL)
hypothesis.settings.register_profile("fast", UNTIMED, max_examples=FAST)


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    pluginmanager.register(deadline)
    parser.addoption("--part", choices=PARTS, help="run one of the three parts of the tests")
    parser.addoption(
        "--subjects", default="all", help="run only these of .ci/subjects.toml, such as gate,pump"
    )
    # For files as plain arguments, pytest would import their conftest.py before `pytest_configure`.
    parser.addoption("--files", help="run only these files, with commas between them")


def pytest_configure(config: pytest.Config) -> None:
    """Set what must be known before the tests are imported.

    A shell starts what runs in its background with SIGINT ignored, and children inherit that:
    the tests that interrupt a program would wait for it until they time out.
    """
    # xdist would begin with the largest group, whatever the order of the tests.
    config.option.loadscopereorder = False
    config.pluginmanager.register(Schedule(config))
    config.pluginmanager.register(waiting)
    if times := os.environ.get("AIOS_TEST_TIMES"):
        config.pluginmanager.register(Stopwatch(times))
    if config.getoption("part") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(PromptFailures(config))
    is_fast = "not slow" in config.getoption("markexpr")
    hypothesis.settings.load_profile("fast" if is_fast else "full")
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_xdist_auto_num_workers(config: pytest.Config):
    processors = yield
    workers = {"quick": processors, "alone": 1}
    return workers.get(config.getoption("part"), processors + WAITING_WORKERS)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Modules and tests are never garbage. The collector would look at them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        spare_collector()
        gc.enable()


def pytest_make_parametrize_id(val: object, argname: str) -> str | None:
    """Names a long value by its argument, not by its content.

    The content may differ from process to process: an archive contains the time at which it was
    made. Where tests run side by side, all processes must give a test the same name.
    """
    return argname if isinstance(val, bytes | str) and len(val) > NAMED_LENGTH else None


@pytest.fixture(autouse=True, scope="session")
def cheap_passphrases() -> Iterator[None]:
    """Encrypting a key takes long by design, to make guessing dear. The tests encrypt hundreds."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pkcs8, "PBKDF2_ROUNDS", 1000)
        yield


@pytest.fixture(autouse=True, scope="session")
def authorities_read_once() -> Iterator[None]:
    """Each client of httpx would read its bundle of authorities, even for plain HTTP."""
    usual = cache(httpx.create_ssl_context)

    def create(verify: Any, cert: Any, trust_env: bool) -> Any:
        is_usual = verify is True and not cert and not trust_env
        return (usual if is_usual else httpx.create_ssl_context)(verify, cert, trust_env)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("httpx._transports.default.create_ssl_context", create)
        yield


@pytest.fixture(autouse=True, scope="session")
def spare_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Contributors count their privacy budget in the home folder. It must not be the user's."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AIOS_HOME", str(tmp_path_factory.mktemp("home")))
        yield


@pytest.fixture(autouse=True, scope="session")
def cold_workers() -> Iterator[None]:
    """A warm-up takes seconds, and most workers of tests need little or nothing of it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AIOS_WARM_UP", "0")
        yield


@pytest.fixture(autouse=True, scope="session")
def inner_temporaries(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """A pytest that a test starts would end by deleting the gigabytes of earlier runs."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTEST_DEBUG_TEMPROOT", str(tmp_path_factory.mktemp("inner")))
        yield


@pytest.fixture(autouse=True, scope="session")
def own_ports(worker_id: str) -> Iterator[None]:
    """A port looks free until its node starts, and while it is down. So each worker chooses from
    ports that no other worker and no command of AIOS would choose."""
    with pytest.MonkeyPatch.context() as patch:
        if worker_id != "master":
            least = WORKER_PORTS[int(worker_id.removeprefix("gw")) % len(WORKER_PORTS)]
            patch.setattr(ports, "PORT_LEAST", least)
            patch.setattr(ports, "PORT_MOST", least + WORKER_PORTS.step)
        yield


@pytest.fixture(autouse=True)
def no_names() -> None:
    """A process remembers the names of members, and many tests use the same keys."""
    remember_names({})


@pytest.fixture(autouse=True)
def repeatable_training() -> Iterator[None]:
    """A contributor takes its noise and the order of its rows from the system. Here they come from
    a seed, so that no test of a trained result can fail by chance."""
    # Imported here: numpy must be loaded after its threads are set.
    from compute.privacy import discrete
    from compute.training import exposure, trainer

    seeded = Random(0)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(discrete, "os", SimpleNamespace(urandom=seeded.randbytes))
        patch.setattr(trainer, "secrets", SimpleNamespace(token_bytes=seeded.randbytes))
        patch.setattr(exposure, "secrets", SimpleNamespace(randbits=seeded.getrandbits))
        yield


@pytest.fixture(scope="session")
def shared() -> Path:
    """Folder with outside conformance vectors: $AIOS_SHARED, else `shared` beside the checkout.

    Without one the test is skipped; but where AIOS_SHARED names a folder (as in CI), its absence
    is a failure.
    """
    named = os.environ.get("AIOS_SHARED")
    folder = Path(named) if named else ROOT.parent / "shared"
    if not (folder / "vectors").is_dir():
        if named:
            pytest.fail(f"AIOS_SHARED is {named!r}, where there is no folder 'vectors'")
        pytest.skip("no conformance vectors: set AIOS_SHARED to the folder that holds 'vectors'")
    return folder


@pytest.fixture(scope="session")
def regtest(shared: Path) -> Path:
    """A chain that Bitcoin Core has made, with what is known about it (its README)."""
    folder = shared / "data" / "btc-regtest"
    if not folder.is_dir():
        pytest.skip("no regtest chain in the shared folder")
    return folder


@pytest.fixture(scope="session")
def truth(regtest: Path) -> Any:
    return json.loads((regtest / "truth.json").read_text())


@pytest.fixture
async def backend() -> AsyncIterator["Solo"]:
    """A chain in memory that can be served to clients; `finalize` makes its next block."""
    # Imported here: most tests need no chain.
    from tests.rpc.world import open_world

    async with open_world() as opened:
        yield opened
