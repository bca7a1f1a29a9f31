"""The experiment of Karimireddy et al. does what the paper says, and continues after a stop."""

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from compute.exact.layout import join_layers, split_layers
from compute.exact.quantize import dequantize
from compute.models import linear
from compute.models.dense import backpropagate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.aggregation import check_aggregation
from testnet.lab.bucketing import results
from testnet.lab.bucketing.attackers import ALIE_DEVIATIONS, ATTACKS, Mimic, reverse_mean, stray
from testnet.lab.bucketing.play import divide, gradients_of, play
from testnet.lab.bucketing.report import describe_best, published_percent, write_report
from testnet.lab.bucketing.results import all_runs, play_all
from testnet.lab.bucketing.setting import BATCH, HONEST, MODEL, WORKERS, Run
from testnet.lab.mnist import FILES, halve, load_mnist

RUN = Run("CClip", has_buckets=True, has_momentum=True, attack="IPM", seed=1)


@pytest.fixture(scope="module")
def rows() -> LocalData:
    """Ten classes that are easy to tell apart."""
    random = np.random.default_rng(5)
    y = random.permutation(np.repeat(np.arange(10), 60))
    centres = random.standard_normal((10, MODEL.layers[0]), np.float32)
    return LocalData(centres[y] + random.standard_normal((600, 196), np.float32), y)


def test_gradients_at_once_are_those_of_each_worker(rows: LocalData) -> None:
    layers = split_layers(MODEL, dequantize(initial_parameters(MODEL, b"1")))
    x, y = rows.x[: 3 * BATCH], rows.y[: 3 * BATCH]
    for worker, found in enumerate(gradients_of(layers, x, y)):
        own = slice(worker * BATCH, (worker + 1) * BATCH)
        pairs = zip(*backpropagate(MODEL, layers, x[own], y[own]), strict=True)
        expected = join_layers([linear.gradient(*pair) for pair in pairs])
        np.testing.assert_allclose(found, expected, rtol=1e-4, atol=1e-7)


def test_each_honest_worker_has_one_or_two_digits(rows: LocalData) -> None:
    owned = divide(rows)
    assert owned.shape == (HONEST, 30)
    assert len(np.unique(owned)) == 600
    assert all(len(np.unique(rows.y[each])) <= 2 for each in owned)


def test_attacks_send_what_the_paper_says() -> None:
    honest = np.random.default_rng(3).standard_normal((HONEST, 50)).astype(np.float32)
    honest[7, 0] = 40
    mean = honest.mean(axis=0)
    np.testing.assert_allclose(reverse_mean(honest), -0.1 * mean, rtol=1e-6)
    assert pytest.approx(0.2533, abs=1e-4) == ALIE_DEVIATIONS
    moved = (mean - stray(honest)) / honest.std(axis=0, ddof=1)
    np.testing.assert_allclose(moved, ALIE_DEVIATIONS, rtol=1e-4)
    # The worker that differs most is an end of the main direction.
    copied = {Mimic(np.random.default_rng(seed))(honest).tobytes() for seed in range(20)}
    assert honest[7].tobytes() in copied
    mimic = Mimic(np.random.default_rng(0))
    assert len({mimic(honest).tobytes() for _ in range(40)}) == 1


def test_all_settings_are_possible_and_those_of_the_paper_are_known() -> None:
    runs = all_runs([1, 2])
    assert len(set(runs)) == len(runs) == 2 * 2 * 5 * (2 * 4 + 1)
    for run in runs:
        check_aggregation(run.aggregation, WORKERS)
        assert (published_percent(run) is None) == (run.rule == "Mean")
    assert published_percent(replace(RUN, has_buckets=False, attack="ALIE")) == 98.19


def test_robust_rules_learn_in_spite_of_reversed_gradients(rows: LocalData) -> None:
    reversed_gradients = replace(RUN, attack="BF")
    accuracy = play(reversed_gradients, rows, rows, steps=12)
    assert accuracy > 0.9
    assert accuracy == play(reversed_gradients, rows, rows, steps=12)


def test_an_interrupted_experiment_continues(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rows: LocalData
) -> None:
    played: list[Run] = []

    def count(run: Run, _training: LocalData, _test: LocalData) -> float:
        if len(played) == 3:
            raise KeyboardInterrupt
        played.append(run)
        return len(played) / 10

    monkeypatch.setattr(results, "play", count)
    monkeypatch.setattr(results, "load_mnist", lambda _: (rows, rows))
    monkeypatch.setattr(results, "halve", lambda data: data)
    runs, file = all_runs([1])[:5], tmp_path / "new" / "results.jsonl"
    with pytest.raises(KeyboardInterrupt):
        play_all(runs, tmp_path, file, lambda _: None)
    with file.open("a") as damaged:
        damaged.write('[{"rule": "Kr')
    done, played[:] = len(played), []
    shares: list[float] = []
    found = play_all(runs, tmp_path, file, shares.append)
    assert (done, len(played), len(found)) == (3, 2, 5)
    assert shares == [0.6, 0.8, 1.0]


def test_the_report_shows_both_results_and_the_best_settings() -> None:
    runs = all_runs([1])
    found = {run: 0.95 if run.rule == "RFA" and run.has_momentum else 0.5 for run in runs}
    found[replace(RUN, rule="RFA", attack="ALIE", has_buckets=False)] = 0.2
    page = write_report(found, [1], "a machine")
    assert "| RFA | yes | yes | 95.0 / 97.0 | 95.0 / 97.6 |" in page
    assert "| Mean | no | no | 50.0 |" in page
    assert describe_best(found).startswith("The best defence is RFA with buckets and with mom")
    assert len(ATTACKS) == describe_best(found).count("95.0 %")


def test_mnist_is_read(shared: Path) -> None:
    folder = shared / "data" / "mnist"
    if not folder.is_dir():
        pytest.skip("there is no MNIST beside the conformance vectors")
    training, test = load_mnist(folder)
    assert (training.x.shape, test.x.shape) == ((60_000, 784), (10_000, 784))
    assert training.y[:5].tolist() == [5, 0, 4, 1, 9]
    assert abs(float(training.x.mean())) < 1e-3
    small = halve(test)
    assert small.x.shape == (10_000, 196)
    assert small.x[0, 0] == pytest.approx(test.x[0, [0, 1, 28, 29]].mean())


def test_other_files_than_mnist_are_refused(tmp_path: Path) -> None:
    with pytest.raises(Unavailable) as missing:
        load_mnist(tmp_path)
    assert missing.value.code == "mnist_missing"
    for name in FILES:
        (tmp_path / name).write_bytes(b"text")
    with pytest.raises(Invalid) as malformed:
        load_mnist(tmp_path)
    assert malformed.value.code == "mnist_malformed"


def test_the_command_prints_and_writes_the_results(monkeypatch, capsys, tmp_path):
    known = dict.fromkeys(all_runs([1]), 0.5)
    monkeypatch.setattr("testnet.lab.bucketing.report.play_all", lambda *_: known)
    command = ["bench", "bucketing", "--mnist", str(tmp_path), "--report", str(tmp_path / "page")]
    assert main(command) == 0
    assert "AIOS/paper" in capsys.readouterr().out
    assert "| rule | buckets |" in (tmp_path / "page").read_text()
    assert main([*command, "--json"]) == 0
    assert json.loads(capsys.readouterr().out).keys() == {"results", "seeds", "machine"}
