"""AIOS as pip installs it beside Flower: without extras, and far from the checkout.

    .ci/install wheel /tmp/aios && AIOS_WHEEL=/tmp/aios pytest tests/live/test_wheel.py

To try another command, write a test with the fixture `user`, or with `testnet` if it needs a node.
"""

import json
import os
import subprocess
from dataclasses import dataclass, field, replace
from pathlib import Path

import httpx
import numpy as np
import pandas as pd
import pytest
from sklearn.datasets import load_iris

from compute.receipts import code_digest
from p2p_aios.pump.source import LIBRARIES
from testnet.data.digits import load_digits_split
from tests.sources import PACKAGES, ROOT

INSTALLED = os.environ.get("AIOS_WHEEL", "")
COMMAND_S_MAX = 900
"""The first testnet compiles its kernels at a low priority, so a busy machine takes long."""
LAYERS = ("--layers", "64,64,10")
TRAIN = "testnet train site-a.csv site-b.csv site-c.csv --label income --test test.csv -o model"
IMPORT_ALL = """
import importlib, json, sys
missing = {}
for module in sys.argv[1:]:
    try:
        importlib.import_module(module)
    except ModuleNotFoundError as error:
        missing[module] = error.name
print(json.dumps(missing))
"""

pytestmark = [
    pytest.mark.slow,
    pytest.mark.large,
    pytest.mark.skipif(
        not INSTALLED,
        reason="AIOS_WHEEL names no folder from `.ci/install wheel`, which needs gcc and libgmp",
    ),
]


@dataclass(frozen=True)
class User:
    """Somebody who has only the installed programs, and a working folder."""

    folder: Path
    environment: dict[str, str] = field(repr=False)

    def run(self, program, *words, status=0):
        """The output of an installed program, which must end with this status."""
        done = subprocess.run(
            [Path(INSTALLED).resolve() / "bin" / program, *words],
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=COMMAND_S_MAX,
        )
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout

    def aios(self, *words):
        """The last value that a command prints with `--json`."""
        return json.loads(self.run("aios", "--json", *words).splitlines()[-1])


def make_user(folder):
    ours = ("AIOS_", "PYTHON", "VIRTUAL_ENV")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(ours)}
    # The programs of the checkout are not on the path, and neither are the installed ones.
    return User(folder, kept | {"PATH": os.defpath, "AIOS_HOME": str(folder / "home")})


@pytest.fixture
def user(tmp_path):
    return make_user(tmp_path)


@pytest.fixture(scope="module")
def testnet(tmp_path_factory):
    """A user whose testnet runs, and who has `model`, `base.bin` and `test.bin`."""
    user = make_user(tmp_path_factory.mktemp("wheel"))
    for name in ("compute.py", "testnet.py"):
        (user.folder / name).write_text("raise SystemExit('a file of the user was run')")
    _, test = load_digits_split()
    np.savez(user.folder / "test.npz", x=test.x, y=test.y)
    user.aios("learn", "base", *LAYERS, "--out", "base.bin")
    user.aios("learn", "shard", "test.npz", "--out", "test.bin")
    flowers = load_iris(as_frame=True).frame.rename(columns={"target": "income"})
    for place, name in enumerate(("site-a", "site-b", "site-c", "test", "new")):
        columns = flowers.columns[:: -1 if place % 2 else 1]
        flowers[place::5][columns].to_csv(user.folder / f"{name}.csv", index=False)
    try:
        user.aios(*TRAIN.split(), "--rounds", "2", "--with-rounds", "--keep", ".testnet")
        exports = user.run("aios", "testnet", "env").splitlines()
        variables = dict(line.removeprefix("export ").split("=", 1) for line in exports)
        yield replace(user, environment=user.environment | variables)
    finally:
        assert "nothing is left running" in user.run("aios", "testnet", "down")


def source_files():
    files = (path for package in PACKAGES for path in (ROOT / package).rglob("*"))
    return [
        path.relative_to(ROOT)
        for path in files
        if path.is_file() and "__pycache__" not in path.parts
    ]


def test_all_files_are_installed_outside_the_checkout(user):
    package = Path(user.run("python", "-c", "import compute; print(*compute.__path__)").strip())
    assert package.is_relative_to(Path(INSTALLED).resolve())
    assert not package.is_relative_to(ROOT)
    assert [file for file in source_files() if not (package.parent / file).is_file()] == []


def test_flower_is_beside_it_and_scikit_learn_is_not(user):
    code = "import importlib.metadata as m; print(*(d.name.lower() for d in m.distributions()))"
    installed = set(user.run("python", "-c", code).split())
    assert installed & {"flwr", "scikit-learn", "scipy"} == {"flwr"}


def test_help_and_usage_errors_work_with_the_typer_of_flower(user):
    assert "in TOML or JSON.  [required]" in user.run("aios", "learn", "submit", "--help")
    assert user.run("aios", "--json", "tx", "sned", status=2).count("Did you mean") == 1
    for line in ("", "nothing", "key new --nothing", "--profile a --profile b key list"):
        said = json.loads(user.run("aios", "--json", *line.split(), status=2))
        assert said["error"]["code"] == "usage"


def test_only_the_pump_pytorch_and_tests_of_contracts_need_an_extra_to_be_imported(user):
    """The programs in `bench/peers` run in environments of their own."""
    modules = [
        ".".join(file.with_suffix("").parts).removesuffix(".__init__")
        for file in source_files()
        if file.suffix == ".py" and file.parent != Path("testnet/lab/bench/peers")
    ]
    missing = json.loads(user.run("python", "-c", IMPORT_ALL, *modules))
    others = {module: name for module, name in missing.items() if name not in LIBRARIES}
    others = {module: name for module, name in others.items() if name != "pytest"}
    of_tests = {module.rpartition(".")[2] for module, name in missing.items() if name == "pytest"}
    assert of_tests == {"fixtures", "test_contract"}
    for name in ("comparing", "part"):  # The next test shows that no command gets that far.
        assert others.pop(f"testnet.lab.bench.graphs.{name}") == "onnxruntime"
    assert set(others.values()) <= {"torch", "peft"}
    trainers = (".train_cnn", ".fit.twin", ".lora.network", ".lora.training")
    assert all(".pytorch." in module or module.endswith(trainers) for module in others), others


def test_the_benchmark_of_graphs_names_the_extra_that_it_needs(user):
    (user.folder / "data/onnx").mkdir(parents=True)
    line = "--json bench batch --part onnx --data data"
    said = json.loads(user.run("aios", *line.split(), status=3))
    assert said["error"]["code"] == "peer_not_installed"


def test_a_job_ends_with_the_receipt_that_a_checkout_would_give(testnet):
    order = ("job", "submit", "evaluate", "base.bin", "test.bin", "--public")
    done = testnet.aios(*order, *LAYERS, "--wait")
    assert done["score"]["rows"] == 360
    job = testnet.aios("job", "show", done["id"])
    assert job["state"] == "settled"
    assert job["receipt"]["code"] == code_digest().hex()


def test_the_trained_model_predicts_and_can_be_verified(testnet):
    testnet.aios("model", "predict", "model", "new.csv", "-o", "predictions.csv")
    new, predicted = (
        pd.read_csv(testnet.folder / f"{name}.csv") for name in ("new", "predictions")
    )
    assert (predicted["prediction"] == new["income"]).mean() > 0.6
    testnet.run("aios", "verify", "model", "model")


def test_the_hub_answers_with_the_starlette_of_flower(testnet):
    line = "--json agent serve ./model --listen 127.0.0.1:0"
    command = [Path(INSTALLED).resolve() / "bin" / "aios", *line.split()]
    row = pd.read_csv(testnet.folder / "new.csv").drop(columns="income").iloc[0].to_json()
    question = {"model": "model", "messages": [{"role": "user", "content": row}]}
    place = {"cwd": testnet.folder, "env": testnet.environment}
    with subprocess.Popen(command, stdout=subprocess.PIPE, **place) as hub:
        try:
            url = json.loads(hub.stdout.readline())["url"] + "/v1/chat/completions"
            answer = httpx.post(url, json=question, trust_env=False, timeout=COMMAND_S_MAX)
        finally:
            hub.terminate()
    assert answer.status_code == 200, answer.text
    assert answer.json()["choices"][0]["message"]["content"]


def test_the_node_serves_the_explorer(testnet):
    page = httpx.get(testnet.environment["AIOS_RPC"], follow_redirects=True, trust_env=False)
    assert page.status_code == 200
    assert "frame/main.js" in page.text
