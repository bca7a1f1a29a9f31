"""Only a testnet that forgets its blocks drops the audit logs of its sample workers."""

from dataclasses import replace

from compute.contributor.log.store import SiteLog
from testnet.ensemble import sample_logs
from testnet.folder.layout import layout_at, read_plan
from testnet.starting import prepare_start


def test_a_long_log_begins_anew_unless_it_may_matter(tmp_path, monkeypatch):
    layout = layout_at(tmp_path / "net")
    prepare_start(layout, None, is_fresh=False, nodes=1, workers=1)
    plan, config = read_plan(layout), layout.node("node-0") / "config.toml"
    audit = SiteLog(layout.worker("worker-0"), b"w" * 20)

    def entries_after(plan):
        sample_logs.drop_long_logs(layout, plan)
        return audit.run("SELECT count(*) FROM entries")[0][0]

    audit.record_blob(b"first")
    assert entries_after(plan) == 1
    monkeypatch.setattr(sample_logs, "SAMPLE_LOG_BYTES_MAX", 0)
    assert entries_after(replace(plan, has_tables=True)) == 1
    pruning = config.read_text()
    config.write_text(pruning.replace("keep_history_days = 1", ""))
    assert entries_after(plan) == 1
    config.write_text(pruning)
    site = layout.worker("worker-0") / "site.json"
    samples = site.read_text()
    site.write_text(samples.replace("data.npz", "patients.csv"))
    assert entries_after(plan) == 1
    site.write_text(samples)
    assert entries_after(plan) == 0
    audit.record_blob(b"second")
    assert audit.run("PRAGMA integrity_check") == [("ok",)]
    assert audit.run("SELECT count(*) FROM entries") == [(1,)]
