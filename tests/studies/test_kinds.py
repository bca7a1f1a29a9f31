"""A kind of study is one folder and one line of the registry, and nothing else knows its name."""

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

from compute.contributor.approval.standing import StandingRule
from compute.contributor.approval.wording import describe_filed
from compute.contributor.studies.consent import StudyConsent
from compute.studies import kinds
from compute.studies.registry import KINDS, Kind, find_algorithm
from tests.compute.contributor.clinics import UNIVERSITY, ask, open_sites, patients
from tests.live.aios_here import AiosHere
from tests.sources import PACKAGES, ROOT, python_files, shown, tree

NAMES = {kind.name for kind in KINDS}
HOMONYMS = {"train", "score"}
"""Tasks, Flower and reports have these words, too. They count only beside the name of a kind."""
MAY_NAME = (
    *("compute/studies/kinds/", "compute/studies/registry.py"),
    *("p2p_aios/study.py", "p2p_aios/cli/bench/", "testnet/lab/"),  # They order certain studies.
)


@pytest.fixture
def toy(monkeypatch):
    folders = [*kinds.__path__, str(Path(__file__).with_name("toy_kinds"))]
    monkeypatch.setattr(kinds, "__path__", folders)
    KINDS.append(Kind("count"))
    yield
    KINDS.pop()


@pytest.mark.usefixtures("toy")
def test_a_new_kind_runs_from_its_command_to_a_verified_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, ages in {"a": range(20, 50), "b": range(40, 70), "c": range(55, 85)}.items():
        Path(f"{name}.csv").write_text("age,sex\n" + "".join(f"{age},f\n" for age in ages))
    aios = AiosHere({})
    assert "Count the rows with a value" in aios.run("study", "--help")[1]
    assert "The bound. Default: 50." in aios.run("study", "count", "--help")[1]
    asked = "study", "count", "a.csv", "b.csv", "c.csv"
    assert "Missing option '--column'" in aios.run(*asked)[2]
    status, printed, notes = aios.run(*asked, "--column=age", "--above=60", "--save-key=key")
    assert status == 0, notes
    assert "a has no such row" in printed + notes
    assert "b has no such row" not in printed + notes
    assert "Rows above 60" in printed
    assert "Complete rows were counted." in Path("study/report.html").read_text()
    assert Path("study/counts.csv").read_text().split() == ["above", str(9 + 24)]
    assert aios.run("verify", "study", "study", "--key-file=key")[0] == 0
    Path("study/counts.csv").write_text("above\n34\n")
    status, *said = aios.run("verify", "study", "study")
    assert status != 0
    assert "counts.csv" in "".join(said)


@pytest.mark.usefixtures("toy")
def test_a_site_asks_its_owner_about_a_new_kind_in_the_words_of_that_kind(tmp_path):
    frames, consent = [patients(seed, 60) for seed in range(3)], StudyConsent(frozenset({"count"}))
    sites = open_sites(tmp_path, frames, rule=None, studies=consent)
    attempt, desk = ask(sites, "count", column="age"), sites[0].desk
    lines = dict(describe_filed(desk.latest(attempt.id), desk.known()))
    assert attempt.result is None
    assert "a count; column: age; above: 50" in lines.values()
    assert "see the count, also a small one" in lines["what leaves"]
    for site in sites:
        site.desk.add_rule(StandingRule((UNIVERSITY,), kinds=("count",)))
    counts = ask(sites, "count", column="age").result.tables["counts"]
    assert counts.rows == [[sum((frame.age > 50).sum() for frame in frames)]]


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_a_folder_agrees_with_its_line(kind):
    assert [find_algorithm(version).kind for version in kind.versions] == kind.versions
    assert find_algorithm(kind.versions[-1]).options is kind.load("options").OPTIONS
    for variant in kind.variants:
        for name, option in variant.options.items():
            assert option.flag == kind.command_options[name].flag


def test_a_study_imports_no_other_kind(tmp_path):
    for seed in range(2):
        patients(seed, 40).to_csv(tmp_path / f"{seed}.csv", index=False)
    words = ["study", "regress", "--formula=cd4 ~ age", f"--out={tmp_path}/out"]
    code = "import sys; from p2p_aios.cli.main import main; assert not main(sys.argv[1:]); "
    command = [sys.executable, "-c", f"{code}print(*sys.modules)", *words, *tmp_path.glob("*.csv")]
    loaded = subprocess.check_output(command, text=True, cwd=ROOT).split()
    assert {name.split(".")[3] for name in loaded if "studies.kinds." in name} == {"regress"}


def names_in(module):
    """The lines that have the name of a kind as a text."""
    for node in ast.walk(module):
        match node:
            case ast.Constant(str(text)) if text in NAMES - HOMONYMS:
                yield node.lineno
            case ast.Compare(ast.Attribute(attr="name")) | ast.Match(ast.Attribute(attr="name")):
                texts = {part.value for part in ast.walk(node) if isinstance(part, ast.Constant)}
                if texts & HOMONYMS:
                    yield node.lineno


@pytest.mark.xdist_group("sources")
def test_only_its_folder_knows_the_name_of_a_kind():
    """The import linter keeps others from its classes."""
    paths = [path for path in python_files(*PACKAGES) if not shown(path).startswith(MAY_NAME)]
    quoted = re.compile(f"[\"']({'|'.join(NAMES)})[\"']")
    paths = [path for path in paths if quoted.search(path.read_text())]
    assert [f"{shown(path)}:{line}" for path in paths for line in names_in(tree(path))] == []
    for switch in ('WIDE = {"fedavg"}', 'spec.kind.name in ("train", "score")'):
        assert list(names_in(ast.parse(switch))) == [1]


def test_a_pattern_without_a_match_is_not_taken_for_one_site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    status, _, said = AiosHere({}).run("study", "describe", "site-*.csv")
    assert status != 0
    assert "no file matches site-*.csv" in said
