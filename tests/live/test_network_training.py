"""`aios study train --model mlp` with real processes."""

import pytest

from tests.live.aios_here import AiosHere
from tests.studies.trained import PATIENTS, patients

pytestmark = pytest.mark.slow


def test_three_files_give_a_network_that_predicts_and_verifies(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    aios, files = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), ["a.csv", "b.csv", "c.csv"]
    for name, frame in zip([*files, "new.csv"], [*PATIENTS, patients(seed=9)], strict=True):
        frame.to_csv(name, index=False)
    network = ("--model", "mlp", "--hidden", "32,16", "--rounds", 3, "--server-momentum", 0.5)
    facts = aios("study", "train", *files, "--label", "ill", *network, "-o", "model")["facts"]
    assert (facts["parameters"], facts["rounds"], facts["server_momentum"]) == (754, 3, 0.5)
    assert aios("model", "score", "model", "new.csv")["metrics"]["auc"] > 0.7
    assert "have signed" in aios.run("verify", "model", "model")[1]


def test_a_training_that_diverges_leaves_a_model_to_start_from(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    aios, files = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), ["a.csv", "b.csv", "c.csv"]
    for name, frame in zip(files, PATIENTS, strict=True):
        frame.to_csv(name, index=False)
    train, brief = ("study", "train", *files, "--label=ill"), ("--epochs=1", "--batch=200")
    # The weight decay multiplies all weights by about -3 in each round.
    wild = ("--hidden=4", "--rate=4", "--weight-decay=1", "--schedule=constant", "--patience=0")
    status, _, said = aios.run(*train, *brief, *wild, "-o", "last")
    assert (status != 0, "training_diverged" in said) == (True, True), said
    assert "nobody has signed" in "".join(aios.run("verify", "model", tmp_path / "last")[1:])
    result = aios(*train, *brief, "--start-from=last", "--rounds=1", "-o", "model")
    assert "submitter chose the first weights" in str(result["warnings"])
