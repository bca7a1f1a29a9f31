"""The folders of each release's studies, its batches and their receipts are still true."""

import json
import re
import shutil
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from compute.sdk.agents import parse_receipt
from compute.studies.folder import read_study
from compute.studies.registry import KINDS
from compute.verify.study import verify_study
from p2p_aios import study
from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from tests.releases.packing import missing
from tests.releases.studied.answers import serving
from tests.releases.studied.results import RELEASES, unpacked
from tests.releases.studied.studies import TYPED
from tests.releases.test_stored_receipts import lasting
from tests.releases.trained.hub import call
from tests.releases.trained.user import aios
from tests.releases.trained.uses import run_command, with_todays_status

pytestmark = pytest.mark.xdist_group("stored studies")

STUDIES = (
    *("describe", "regress", "survival", "score", "flower"),
    *("trees", "linear", "private", "head", "network"),
)
STATISTICS = ("mixed", "meta", "propensity", "competing")
FOLDERS = {
    "4e71361": (*STUDIES, "adapted", "batches"),
    "381bba5": (*STUDIES, *STATISTICS, "adapted", "fitted", "tuned", "batches"),
}
FOLDERS["4f8ecd7"] = (*FOLDERS["381bba5"], "typed", "warned")
ARITHMETIC = {"381bba5": 2, "4f8ecd7": 3}
"""The newest version of the exact pass that a release's callers know."""
SENTENCES = ("checked", "unchecked", "figures", "warnings")
"""Fields for people, whose words may change."""


@pytest.fixture(scope="module", params=RELEASES)
def release(request):
    return request.param


@pytest.fixture(scope="module")
def said(release, tmp_path_factory):
    with unpacked(release, tmp_path_factory.mktemp("studies")) as said:
        yield said


def test_there_is_a_folder_of_each_kind(release, said):
    kinds = {read_study(Path("models", name)).agreement.spec.kind.name for name in STUDIES}
    assert kinds == {kind.name for kind in KINDS}
    assert said["commands"].keys() == set(FOLDERS[release])


@pytest.mark.parametrize("release", ["4f8ecd7"], indirect=True)
def test_the_formats_that_began_with_the_release_are_there(said):
    files = {"typed/features.json": 3, "typed/model.json": 4, "warned/model.json": 5}
    for file, version in files.items():
        assert json.loads(Path("models", file).read_text())["version"] == version
    claims = {kind: parse_receipt(it["body"]).claim for kind, it in said["answers"].items()}
    assert (claims["schema"].rules, claims["GGUF q4"].arithmetic) == (4, 3)


def test_the_archives_are_there():
    assert sorted(FOLDERS) == RELEASES


@pytest.mark.parametrize(
    ("release", "name"),
    [(it, name) for it in FOLDERS for name in FOLDERS[it]],
    indirect=["release"],
)
def test_the_commands_verify_and_predict_as_they_did(said, name):
    """With its key, each step of a study is repeated, and must give the sites' commitments."""
    for line, then in said["commands"][name].items():
        kept = {field: then["said"][field] for field in then["said"] if field not in SENTENCES}
        now = run_command(line)
        if name == "typed" and line.startswith(("model score", "model predict")):
            assert now["said"] == "cell_unfit"
            now = run_command(line.replace(TYPED, convert_times()))
        assert missing(with_todays_status(then | {"said": kept}), now) == [], (line, now["said"])
        assert "--key-file" not in line or now["said"]["steps"] > 0


def convert_times() -> str:
    """The changelog's step for a model of 0.14.0, whose features name neither unit nor zone."""
    table = pq.read_table(TYPED)
    for name, kind in (("stay", pa.int64()), ("joined", pa.timestamp("us"))):
        table = table.set_column(table.column_names.index(name), name, table[name].cast(kind))
    pq.write_table(table, "converted.parquet")
    return "converted.parquet"


@pytest.mark.usefixtures("said")
def test_a_program_verifies_a_folder():
    assert study.verify("models/regress", key_file="keys/regress").steps > 0


@pytest.mark.parametrize("release", ["4e71361"], indirect=True)
@pytest.mark.usefixtures("said")
def test_a_study_that_names_its_own_validators_is_not_verified(monkeypatch):
    """The stored chain has only one epoch, so its proofs cannot begin with a later one."""
    monkeypatch.setattr("compute.export.record_proofs.find_anchor", lambda *_: "folder")
    folder = "models/regress"
    verdict = run_command(f"verify study {folder}")
    assert (verdict["status"], verdict["said"]["differences"]) == (3, [])
    with pytest.raises(Invalid, match=r"study_unproven.*--checkpoint"):
        study.verify(folder)


@pytest.mark.parametrize("release", ["4e71361"], indirect=True)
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


@pytest.mark.parametrize("release", ["4e71361"], indirect=True)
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
        if steps := answer["body"].get("receipt", {}).get("steps"):
            assert len(verdict["on_trust"]) == sum("answer" not in step for step in steps), verdict


@pytest.mark.slow
@pytest.mark.parametrize("release", ARITHMETIC, indirect=True)
def test_a_hub_with_the_file_of_tools_answers_as_that_of_the_release(release, said):
    new = re.compile("schema|tools|steps|ranking|classifier|chat: |GGUF")
    answers = {kind: answer for kind, answer in said["answers"].items() if new.search(kind)}
    assert answers["steps"]["body"]["receipt"]["steps"][0]["answer"]
    with serving({answer["model"] for answer in answers.values()}, ARITHMETIC[release]) as client:
        for kind, then in answers.items():
            now = call(client, then["path"], then["request"])["body"]
            assert missing(lasting(then["body"]), lasting(now)) == [], kind
