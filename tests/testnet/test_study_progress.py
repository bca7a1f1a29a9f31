"""What a study of the user's own files says while it waits."""

from compute.sdk import studies, study_progress
from testnet.trials.api import LocalSites, study_tables


def test_the_user_is_not_told_to_approve_at_their_own_sites(tmp_path, monkeypatch):
    monkeypatch.setattr(study_progress, "PATIENCE_S", -1)
    files, told = [tmp_path / "a.csv", tmp_path / "b.csv"], []
    for first, file in enumerate(files):
        file.write_text("x\n" + "".join(f"{x}\n" for x in range(first, 40, 2)))
    order = studies.order_study("describe")
    study_tables(LocalSites(files), order, tmp_path / "out", None, told.append)
    waits = [news.text for news in told if news.event == "waiting"]
    assert any("waiting for '" in text for text in waits)
    assert not any("approve" in text for text in waits)
