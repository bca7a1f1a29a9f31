"""`aios study flower` on a network of its own."""

import pytest
import safetensors.numpy

from tests.compute.flower.apps import MESSAGES, PYTHON, WITH_EVALUATE_FN, needs_flower, write_app
from tests.live.aios_here import AiosHere

pytestmark = [pytest.mark.slow, pytest.mark.large, needs_flower]


def test_an_app_runs_from_its_own_environment_and_its_result_can_be_verified(tmp_path):
    code = MESSAGES.replace("10 * (site + 1)", "context.node_config['rows']")
    code = code.replace("[site, 1]", "[site, context.node_config['num-partitions']]")
    app, aios = write_app(tmp_path / "app", code), AiosHere({"AIOS_HOME": str(tmp_path / "home")})
    (app / ".venv").symlink_to(PYTHON.parents[1])
    out, key = tmp_path / "result", tmp_path / "key"
    sites = "--node-config=rows=3", "--node-config=rows=1"
    options = "--rounds=1", "--run-config=step.size=4"
    status, _, notes = aios.run("study", "flower", app, *sites, "-o", out, f"--save-key={key}")
    assert (status, out.exists(), key.exists()) == (2, False, False)
    assert "No such option: --save-key" in " ".join(notes.split())
    result = aios("study", "flower", app, *sites, *options, "-o", out)
    metrics = {row["metric"]: row["value"] for row in result["tables"]["metrics"]}
    assert metrics == {"calls": 1, "round": 1, "pair[0]": 0.25, "pair[1]": 2, "seen": 1005}
    weight = safetensors.numpy.load_file(out / "model.safetensors")["weight"]
    assert weight.tolist() == [pytest.approx([1005, 5], rel=3e-7)]
    assert "4 examples, as the app counts them, at 2 sites" in (out / "report.html").read_text()
    assert "<svg" in (out / "report.html").read_text()
    assert aios("verify", "study", out)["verified"]


def test_evaluate_fn_scores_the_result_and_a_second_study_goes_on_from_it(tmp_path):
    aios, first = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), tmp_path / "first"
    app = write_app(tmp_path / "app", WITH_EVALUATE_FN)
    asked = "study", "flower", app, f"--python={PYTHON}", "--contributors=2", "-c", "step.size=3"
    status, printed, notes = aios.run(*asked, "-o", first)
    assert status == 0, notes
    own = printed.partition("Your own evaluate_fn on the final weights")[2]
    assert own.split()[-4:] == ["round", "2", "first", "1010"]
    assert aios.run("verify", "study", first)[0] == 0
    write_app(app, WITH_EVALUATE_FN.replace('"round": number', '"round": 1 / 0'))
    second = tmp_path / "second"
    status, _, notes = aios.run(*asked, "--rounds=1", "--start-from", first, "-o", second)
    assert status == 0, notes
    assert "evaluate_fn could not score the result" in notes
    weight = safetensors.numpy.load_file(second / "model.safetensors")["weight"]
    assert weight[0, 0] == pytest.approx(1015, rel=3e-7)
    assert aios.run("verify", "study", second)[0] == 0


def test_a_passing_error_is_told_and_a_lasting_one_leaves_the_last_round(tmp_path):
    aios, out = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), tmp_path / "my result"
    failing = """
    number, flag = message.content["config"]["server-round"], Path(context.node_config["flag"])
    if context.node_config["partition-id"] and (number > 2 or number == 2 and not flag.exists()):
        flag.touch()
        raise OSError("the share is not mounted")
"""
    head = "def train(message, context):\n"
    app = write_app(tmp_path / "app", MESSAGES.replace(head, head + failing, 1))
    flag = f'--node-config=flag="{tmp_path / "flag"}"'
    asked = "study", "flower", app, f"--python={PYTHON}", "--contributors=2", flag
    status, _, notes = aios.run(*asked, "--rounds=2", "-o", tmp_path / "whole")
    assert status == 0, notes
    assert "was tried again: OSError: the share is not mounted" in " ".join(notes.split())
    status, _, notes = aios.run(*asked, "--rounds=3", "-o", out)
    assert status != 0
    assert f"--start-from '{out}'" in " ".join(notes.split())
    weights = (folder / "model.safetensors" for folder in (out, tmp_path / "whole"))
    assert len({file.read_bytes() for file in weights}) == 1
