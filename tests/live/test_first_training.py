"""The manual's first training, followed word for word: from tables through a testnet to a model."""

import csv
import re
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.live.manual import Step, first_missing, follow, steps_of

PAGE = "start/train.md"


def follow_counting_raylets(folder: Path, *steps: Step) -> tuple[str, int]:
    """What the steps print, and how many machines of Ray they run at most."""
    most = 0
    with ThreadPoolExecutor() as pool:
        printed = pool.submit(follow, folder, *steps)
        while wait([printed], timeout=0.25).not_done:
            with suppress(psutil.NoSuchProcess):
                names = [child.name() for child in psutil.Process().children(recursive=True)]
                most = max(most, names.count("raylet"))
    return printed.result(), most


def column(file: Path, name: str) -> list[str]:
    return [row[name] for row in csv.DictReader(file.read_text().splitlines())]


def test_a_reader_trains_a_model_from_tables_and_predicts(tmp_path: Path) -> None:
    printed, raylets = follow_counting_raylets(tmp_path, *steps_of(PAGE))
    assert raylets == 0
    assert "contributors: 3, with 900 + 500 + 300 rows" in printed
    assert re.findall(r"^round (\d+): accuracy", printed, re.M) == ["0", "1", "2"]
    truth = column(tmp_path / "new.csv", "income")
    predicted = column(tmp_path / "predictions.csv", "prediction")
    assert sum(one == other for one, other in zip(truth, predicted, strict=True)) >= 75
    files = {file.name for file in (tmp_path / "model").iterdir()}
    assert {"model.safetensors", "model.onnx", "README.md", "proofs.cbor"} <= files


def test_a_reader_trains_with_masks_and_an_epsilon_and_repeats_the_sums(tmp_path: Path) -> None:
    printed = follow(tmp_path, *steps_of("concepts/privacy.md"))
    assert re.findall(r"^round (\d+): accuracy", printed, re.M) == ["0", "1", "2"]
    assert "ε = 1" in (tmp_path / "model" / "README.md").read_text()


@pytest.mark.parametrize(
    ("shown", "missing"),
    [
        ("fee  0.5 AIOS\n…\nstate final", None),
        ("fee …\nstate fi…", None),
        ("state final\nfee 0.5 AIOS", "fee 0.5 AIOS"),
        ("state lost", "state lost"),
        ("fee 0.5", "fee 0.5"),
    ],
)
def test_the_check_sees_other_output(shown: str, missing: str | None) -> None:
    assert first_missing(shown, "fee 0.25 AIOS\nheight 7\nstate   final\n") == missing
