"""The folders of each release's studies, its batches and their receipts are still true."""

import json
import re
import shutil
from pathlib import Path

import pytest

from compute.verify.study import verify_study
from p2p_aios import study
from p2p_aios.cli.main import main
from tests.releases.packing import missing
from tests.releases.studied.results import RELEASES, unpacked
from tests.releases.surface.lock import parse_lock
from tests.releases.trained.user import aios
from tests.releases.trained.uses import run_command

pytestmark = pytest.mark.xdist_group("stored studies")

STUDIES = {
    **{kind: kind for kind in ("describe", "regress", "survival", "score", "flower")},
    **dict.fromkeys(("trees", "linear"), "train"),
    "private": "train-private",
    "head": "train-head",
    "network": "fedavg",
}
"""The kind of each folder."""
SENTENCES = ("unchecked", "figures", "warnings")
"""Fields for people, whose words may change."""


@pytest.fixture(scope="module", params=RELEASES)
def said(request, tmp_path_factory):
    with unpacked(request.param, tmp_path_factory.mktemp("studies")) as said:
        yield said


def test_there_is_a_folder_of_each_kind(said):
    lock = parse_lock(Path(__file__).with_name("surface-4e71361.txt").read_text())
    kinds = {version.split()[0] for version in lock.sections["stored algorithms of studies"]}
    assert set(STUDIES.values()) == kinds
    assert said["commands"].keys() == {*STUDIES, "adapted", "batches"}


def test_the_archives_are_there():
    assert "4e71361" in RELEASES


@pytest.mark.parametrize("name", [*STUDIES, "adapted", "batches"])
def test_the_commands_verify_and_predict_as_they_did(said, name):
    """With its key, each step of a study is repeated, and must give the sites' commitments."""
    for line, then in said["commands"][name].items():
        lasting = {field: then["said"][field] for field in then["said"] if field not in SENTENCES}
        now = run_command(line)
        assert missing(then | {"said": lasting}, now) == [], (f"aios {line}", now["said"])
        assert "--key-file" not in line or now["said"]["steps"] > 0


@pytest.mark.usefixtures("said")
def test_a_program_verifies_a_folder():
    assert study.verify("models/regress", key_file="keys/regress").steps > 0


@pytest.mark.parametrize("name", STUDIES)
@pytest.mark.usefixtures("said")
def test_earlier_words_are_named_and_hide_no_changed_figure(name, tmp_path):
    folder = shutil.copytree(f"models/{name}", tmp_path / name)
    page, honest = (folder / "report.html").read_text(), verify_study(folder)
    assert not honest.differences
    assert ("kept their rows" in page) == ("kept their rows" in str(honest.unchecked))
    (folder / "report.html").write_text(re.sub(r"<td>(?=\d)", "<td>1", page, count=1))
    (difference,) = verify_study(folder).differences
    assert "report.html does not follow" in difference


@pytest.mark.parametrize("name", ["linear", "private", "trees"])
@pytest.mark.usefixtures("said")
def test_the_wrong_importances_of_a_linear_model_are_called_wrong(name, capsys):
    unchecked = verify_study(f"models/{name}").unchecked
    assert ("importances" in str(unchecked)) == (name != "trees")
    assert main(["model", "show", f"models/{name}"]) == 0
    assert ("importances" in capsys.readouterr().err) == (name != "trees")


def test_each_answer_is_calculated_again(said):
    assert said["answers"]
    for kind, answer in said["answers"].items():
        Path("answer.json").write_text(json.dumps(answer["body"]))
        verdict = aios(f"verify answer answer.json --recompute --model {answer['model']}")
        assert (verdict["verified"], verdict["recomputed"]) == (True, True), kind
