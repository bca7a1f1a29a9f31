"""The manual's page about exporting, word for word, with the real converters, hub and testnet."""

import re
import socket
from contextlib import chdir
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
from threadpoolctl import threadpool_limits

from testnet.data.samples import write_samples
from tests.live.manual import Step, follow, run, steps_of, text_of

pytestmark = [pytest.mark.slow, pytest.mark.large]
PAGE = "computing/own-model.md"


def execute(folder: Path, heading: str, names: dict[str, Any]) -> None:
    """Run the first block of Python after a heading."""
    code = text_of(PAGE).split(f"# {heading}\n")[1].split("```python\n")[1].split("```")[0]
    with chdir(folder), threadpool_limits(1):
        exec(code, names)


def export(folder: Path, library: str) -> dict[str, Any]:
    write_samples(folder)
    names: dict[str, Any] = {}
    execute(folder, "Export", names)
    execute(folder, library, names)
    return names


@pytest.mark.parametrize("library", ["scikit-learn", "XGBoost", "LightGBM", "PyTorch"])
def test_an_exported_model_predicts_as_its_original(
    tmp_path: Path, library: str, capsys: pytest.CaptureFixture[str]
) -> None:
    if library == "PyTorch":
        pytest.importorskip("torch").manual_seed(0)
    names = export(tmp_path, library)
    by_name, wide = steps_of(PAGE, "Predict on your machine")
    follow(tmp_path, by_name if library == "scikit-learn" else wide)
    capsys.readouterr()
    execute(tmp_path, "Compare with the original", names)
    difference, other_classes = re.findall(r": (.*)", capsys.readouterr().out)
    assert float(difference) < 1e-4
    assert other_classes == "0"


def test_a_quantized_network_predicts_nearly_as_its_original(tmp_path: Path) -> None:
    pytest.importorskip("torch").manual_seed(0)
    names = export(tmp_path, "PyTorch")
    execute(tmp_path, "Quantize to int8", names)
    assert b"MatMulInteger" in (tmp_path / "int8.onnx").read_bytes()
    (tmp_path / "int8.onnx").replace(tmp_path / "model.onnx")
    follow(tmp_path, steps_of(PAGE, "Predict on your machine")[1])
    here = pd.read_csv(tmp_path / "here.csv").filter(like="probability_").to_numpy()
    assert abs(here - names["expected"]).max() < 0.05


def test_a_job_gives_the_local_predictions(tmp_path: Path) -> None:
    export(tmp_path, "scikit-learn")
    local, _ = steps_of(PAGE, "Predict on your machine")
    testnet = Step(
        "aios testnet up --detach --nodes 1 --workers 1 --allow-batch tables\n"
        'eval "$(aios testnet env)"'
    )
    try:
        follow(tmp_path, local, testnet, *steps_of(PAGE, "Run a job"))
    finally:
        run(tmp_path, "aios testnet down")
    here, out = (pd.read_csv(tmp_path / name, dtype=str) for name in ("here.csv", "out.csv"))
    assert len(here) == 100
    assert out[here.columns].equals(here)


def test_an_agent_gives_a_receipt_that_holds(tmp_path: Path) -> None:
    export(tmp_path, "scikit-learn")
    (command,) = re.findall(r"^aios agent serve \S+\.onnx.*", text_of(PAGE), re.M)
    with socket.socket() as no_node:
        no_node.bind(("127.0.0.1", 0))
        serving = Step(
            f"export AIOS_RPC=http://127.0.0.1:{no_node.getsockname()[1]}\n"
            f"{command} --listen 127.0.0.1:0 > hub.log 2>&1 &\n"
            'trap "kill $! || true; wait; cat hub.log" EXIT\n'
            "until grep -q ^OpenAI hub.log; do kill -0 $!; sleep 1; done\n"
            "export AIOS_HUB=$(awk '/^OpenAI/ {print $2}' hub.log)"
        )
        printed = follow(tmp_path, serving, *steps_of(PAGE, "Serve it as an agent"))
    assert "to the bit" in printed
