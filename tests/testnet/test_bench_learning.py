"""The programs of `aios bench learning` learn the same, and what they use is counted."""

import time
from pathlib import Path

import numpy as np
import pytest

from compute.exact.parameters import read_model, write_parameters
from compute.exact.quantize import dequantize, quantize
from compute.models.local_data import LocalData
from compute.training.local import train_model
from p2p_aios.errors import Unavailable
from p2p_aios.system.children import PYTHON
from testnet.lab.bench.environments import Finished, run_program
from testnet.lab.bench.learning import rounds as learning
from testnet.lab.bench.learning.pupils import (
    MODEL,
    PLAN,
    TrainClients,
    read_updates,
    train_client,
    train_together,
)
from testnet.lab.bench.learning.rounds import Learner, figures_of, write_lesson, write_page
from testnet.lab.bench.peers.lesson import BATCH, load
from testnet.lab.bench.usage import FamilyUsage
from testnet.lab.resuming import ResultFile

SPENDS = """
import json, time
until = time.process_time() + 0.8
while time.process_time() < until: pass
memory = bytearray(50 << 20)
time.sleep(0.7)
print("a line before"); print(json.dumps({"rounds": 3}))
"""


def test_one_step_of_the_other_programs_is_one_of_ours(tmp_path: Path) -> None:
    lesson = load(write_lesson(tmp_path / "lesson.npz", 2))
    x, y = lesson.x[1, :BATCH], lesson.y[1, :BATCH]
    short = type(lesson)(x[np.newaxis], y[np.newaxis], lesson.test_x, lesson.test_y, lesson.base)
    ours = train_model(MODEL, PLAN, quantize(lesson.base), LocalData(x, y), b"1")
    np.testing.assert_allclose(short.train(lesson.base, 0, 1), dequantize(ours), atol=1e-5)
    assert short.accuracy(lesson.base) < 0.3


def test_clients_train_with_their_own_rows(tmp_path: Path) -> None:
    path = write_lesson(tmp_path / "lesson.npz", 3)
    # The order of a client's rows is secret. If they are all equal, it cannot change the update.
    mixed = load(path)
    first = np.zeros_like(mixed.y[0])
    np.savez(path, **vars(mixed) | {"x": mixed.x[:, first], "y": mixed.y[:, first]})
    lesson, chosen = load(path), (2, 0)
    base = write_parameters(quantize(lesson.base))
    (together,) = train_together(TrainClients(str(path), chosen, 1), [base]).blobs
    alone = [train_client(TrainClients(str(path), (each,), 1), [base]).blobs[0] for each in chosen]
    for client, update, blob in zip(chosen, read_updates(together), alone, strict=True):
        expected = lesson.train(lesson.base, client, 1) - lesson.base
        for found in (update, read_model(blob, MODEL)):
            np.testing.assert_allclose(dequantize(found), expected, atol=1e-5)


def test_what_a_program_uses_is_sampled(tmp_path: Path) -> None:
    begun_s = time.time()
    run = run_program((*PYTHON, "-c", SPENDS), {}, tmp_path)
    assert run.printed == {"rounds": 3}
    last = run.samples[-1]
    assert last.cpu_s >= 0.7
    # The program may have ended just before the last sample.
    assert max(sample.memory_mb for sample in run.samples) > 50
    assert begun_s < last.at_s < time.time()


def test_a_program_that_fails_says_why(tmp_path: Path) -> None:
    with pytest.raises(Unavailable) as caught:
        run_program((*PYTHON, "-c", "raise SystemExit('no cluster')"), {}, tmp_path)
    assert (caught.value.code, caught.value.message) == ("peer_failed", "no cluster")


def test_figures_leave_out_the_start_and_the_end() -> None:
    samples = [FamilyUsage(at, cpu, 1.0) for at, cpu in ((0, 0), (10, 5), (20, 15), (30, 2))]
    times_s = [1, 2, 3, 4, 10, 14, 18, 30]
    run = Finished({"times_s": times_s, "accuracies": [0.3, 0.4]}, samples)
    figures = figures_of(run, 1)
    assert figures["rounds_per_s"] == 1 / 4
    assert figures["cpu_ms_per_round"] == pytest.approx(1000 * (15 - 5) / 3)
    assert figures["accuracy"] == 0.3


def test_an_interrupted_run_goes_on_where_it_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(learning, "SPEED_ROUNDS", {2: 4})
    monkeypatch.setattr(learning, "MEMORY_ROUNDS", {3: 4})
    record = {"times_s": [1, 2, 3, 4], "accuracies": [0.1, 0.2, 0.3, 0.4]}
    works = Learner((*PYTHON, "-c", f"import json; print(json.dumps({record}))"), {})
    fails = Learner((*PYTHON, "-c", "raise SystemExit('stopped')"), {})
    kept, said = ResultFile(tmp_path / "unfinished", ()), list[str]()
    first = learning._measure_all({"": works, "pfl_": fails}, tmp_path, kept, said.append)
    assert said == ["pfl with 2 clients: stopped", "pfl with 3 clients: stopped"]
    assert first.keys() == {
        "rounds_per_s_at_2",
        "cpu_ms_per_round_at_2",
        "accuracy_at_2",
        "memory_mb_at_3",
    }
    again = learning._measure_all({"": fails}, tmp_path, kept, said.append)
    assert (again, len(said)) == (first, 2)


def test_the_page_has_a_bar_for_each_program_that_ran() -> None:
    figures = {"rounds_per_s_at_20": 80.0, "accuracy_at_20": 0.9, "cpu_ms_per_round_at_20": 9.0}
    figures |= {"memory_mb_at_50": 300.0}
    peers = {"pfl_rounds_per_s_at_20": 20.0, "pfl_accuracy_at_20": 0.91}
    page = write_page(figures, peers, {"cpu": "a processor", "cores": 2, "load_1min": 3.2})
    assert f"AIOS, clients together      80.0 {'█' * 40}\n" in page
    assert f"pfl                         20.0 {'█' * 10}\n" in page
    assert "| pfl | 91.0 |" in page
    assert "| Flower | – |" in page
