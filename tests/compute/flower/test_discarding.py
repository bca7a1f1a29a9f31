"""The rehearsal of a strategy changes no real file, however and wherever the strategy writes."""

import os
import sys
import sysconfig
from importlib.util import find_spec

import pytest

from compute.studies.kinds.flower.algorithm import ALGORITHM
from p2p_aios.errors import Invalid
from p2p_aios.system.sandbox import callfilter
from tests.compute.flower.apps import MESSAGES, install, needs_flower, write_app

pytestmark = needs_flower
SAVING = """
import ctypes, shutil
from concurrent.futures import ThreadPoolExecutor
real = Path({folder!r})
{before}
class Saving(strategy.FedAvg):
    def aggregate_train(self, number, replies):
        arrays, metrics = super().aggregate_train(number, replies)
        weights = arrays["weight"].numpy()
        exec({saving!r})
        return arrays, metrics
choose = lambda _: Saving()
"""
EVERY_WAY = """
np.save(real / "best.npy", weights)
np.savez(real / f"round-{number}", weights)
(real / "new").mkdir(exist_ok=True)
(real / "new" / "draft").write_bytes(weights.tobytes())
os.replace(real / "new" / "draft", real / "best.npy")
with open(real / "best.npy", "r+b") as file:
    weights.tofile(file)
(real / "old").unlink()
os.symlink("best.npy", real / "latest")
os.truncate(real / "best.npy", 1)
shutil.copy2(__file__, real / "best.npy")
Path(__file__).with_name("beside").write_text("made up")
subprocess.run(f"echo made up > {real}/best.npy && rm {real}/old", shell=True, check=True)
assert ctypes.CDLL(None).fopen(bytes(real / "best.npy"), b"w")
log.write("made up")
log.flush()
pool.submit((real / "best.npy").write_text, "made up").result()
"""
OPENED_BEFORE = """
log, pool = (real / "log").open("a"), ThreadPoolExecutor(1)
pool.submit(print).result()
"""


@pytest.fixture
def rehearse(tmp_path):
    """Settles an app, and checks afterwards that the user's files are as they were."""

    def read_files():
        files = [*filter(os.path.isfile, real.rglob("*")), app / "sums" / "beside"]
        return {file: (file.read_text(), file.stat().st_mtime_ns) for file in files}

    def settle(saving, before=""):
        write_app(app, MESSAGES + SAVING.format(folder=str(real), before=before, saving=saving))
        return ALGORITHM.make(install(app))[0]

    (real := tmp_path / "real").mkdir()
    app = write_app(tmp_path / "app")
    for file in (real / "best.npy", real / "old", real / "log", app / "sums" / "beside"):
        file.write_text("real")
    files = read_files()
    yield settle
    assert read_files() == files


def test_a_strategy_may_save_in_every_way_and_the_user_is_told_that_nothing_is_written(rehearse):
    settings = rehearse(EVERY_WAY, OPENED_BEFORE)
    assert "No file that this class saves is written" in settings.explain_skipped()[0]


@pytest.mark.skipif(find_spec("torch") is None, reason="PyTorch is not installed")
def test_the_checkpoints_of_pytorch_and_safetensors_are_discarded(rehearse):
    before = f"sys.path.append({sysconfig.get_path('purelib')!r})"
    saving = """
import safetensors.numpy, torch
os.makedirs(real / "new", exist_ok=True)
for place in (real / "best.npy", real / "new" / "best.pt"):
    torch.save({"weight": torch.tensor(weights)}, str(place))
    safetensors.numpy.save_file({"weight": weights}, place)
"""
    assert rehearse(saving, before).subclass == "Saving"


@pytest.mark.parametrize(
    ("before", "saving", "words"),
    [
        (
            f"helper = subprocess.Popen([{sys.executable!r}, '-c', 'input()'], stdin=-1)",
            "",
            "beside the running process 'python",
        ),
        ("kept = np.memmap(real / 'best.npy', mode='r+')", "kept[0] = 0", "best.npy is mapped"),
        ("", "np.save(real / 'a', weights); np.load(real / 'a.npy')", "must not read that again"),
    ],
    ids=["process", "mapped", "read again"],
)
def test_what_cannot_be_discarded_is_refused(rehearse, before, saving, words):
    with pytest.raises(Invalid, match=f"flower_unsupported: Saving.*{words}"):
        rehearse(saving, before)


def test_a_server_app_that_saves_in_a_finally_does_not_save_its_start_weights(tmp_path):
    *code, start = MESSAGES.splitlines()
    code += ["    try:", f"    {start}", "    finally:", "        np.save('final', weight)"]
    (tmp_path / "final.npy").write_text("real")
    ALGORITHM.make(install(write_app(tmp_path, "\n".join(code))))
    assert (tmp_path / "final.npy").read_bytes() == b"real"


def test_a_machine_without_the_filter_refuses_the_rehearsal(rehearse, monkeypatch):
    monkeypatch.setattr(callfilter, "_MACHINES", {})
    with pytest.raises(Invalid, match=r"flower_unsupported: Saving.*Linux with seccomp"):
        rehearse("np.save(real / 'best.npy', weights)")
