"""`aios model adapt`, on the folders of real trainings."""

import pytest

from compute.export.manifest import read_manifest
from compute.export.model import as_table, load_model
from compute.sdk.adapting import _select, adapt_model, adapt_table
from compute.studies.cohort import parse_where
from p2p_aios.errors import Invalid
from tests.studies.trained import patients, save_training

# At this site, the dose has the opposite effect.
OWN, NEW = (patients(300, seed).eval("dose = -3 * dose") for seed in (7, 8))


@pytest.fixture(scope="module")
def joint(tmp_path_factory):
    save_training(folder := tmp_path_factory.mktemp("adapt") / "joint", time="dose", rounds=8)
    return folder


def test_the_new_folder_predicts_better_and_names_its_parent(run, joint, tmp_path):
    OWN.assign(ill=["maybe", None, *OWN.ill[2:]]).to_csv(file := tmp_path / "own.csv", index=False)
    line = "model", "adapt", str(joint), str(file), "-o", str(out := tmp_path / "adapted")
    ran = run(*line)
    assert "2 of 300 rows are left out" in ran.err
    assert "the joint model has learned from them" in ran.err
    assert read_manifest(out).adapted_from == read_manifest(joint).best.cid
    models = load_model(joint), load_model(out), adapt_table(load_model(joint), as_table(OWN))[1]
    before, *after = ((model.decide(NEW) == (NEW.ill == "yes")).mean() for model in models)
    assert min(after) > before + 0.03
    assert run("verify", "model", str(out)).code == 3, "nobody has signed it"
    assert "--force" in run(*line).err
    told = run("--json", *line, "--force").json
    assert (told["rows"], sum(told["shares"].values())) == (298, pytest.approx(1))
    assert "has an adapted model" in run("model", "adapt", str(out), *line[3:]).err
    assert "outside it" in run(*line[:-1], str(joint), "--force").err


@pytest.mark.parametrize(
    ("rows", "why"),
    [
        (OWN.drop(columns="ill"), "no column 'ill';"),
        (OWN.assign(ill="perhaps"), "no complete row has one of"),
        (OWN[:0], "no complete row has one of"),
        (OWN.assign(age=[30, "old", *OWN.age[2:]]), "line 3"),
    ],
)
def test_unfit_rows_are_refused(run, joint, tmp_path, rows, why):
    rows.to_csv(file := tmp_path / "own.csv", index=False)
    assert why in run("model", "adapt", str(joint), str(file), "-o", str(tmp_path / "out")).err
    assert not (tmp_path / "out").exists()


def test_the_epsilon_of_the_parent_does_not_hold(tmp_path):
    frames, joint = [patients(15, seed) for seed in range(3)], tmp_path / "joint"
    save_training(joint, frames, kind="train-private", epsilon=1, public=patients(seed=5))
    assert adapt_model(joint, OWN[:3], tmp_path / "own").shares == {"joint": 1}
    assert "ε of the joint model does not hold" in (tmp_path / "own/README.md").read_text()


def test_only_the_cohort_is_used():
    chosen = _select(as_table(OWN), parse_where("AGE >= 50 and sex == 'F'"), len)
    assert chosen == as_table(OWN.query("age >= 50 and sex == 'f'"))
    with pytest.raises(Invalid, match="no row is in the study's cohort"):
        _select(as_table(OWN), parse_where("age > 99"), len)
