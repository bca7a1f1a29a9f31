"""The workers of a testnet keep their settings: in a moved folder, and in one of 0.13.0."""

import json
from dataclasses import replace

import pytest

from compute.contributor.api import SiteData, StudyConsent
from p2p_aios.cli.main import main
from p2p_aios.cli.worker import joining
from p2p_aios.tables.options import TableOptions
from testnet.ensemble.roster import WORKER, worker_service
from testnet.folder.creation import Wish, create
from testnet.folder.layout import SITE_FILE, layout_at, read_plan
from testnet.folder.sites import site_of


@pytest.fixture
def start(monkeypatch):
    """Gives the configuration with which the first worker starts, and that of a new testnet."""
    started = []
    monkeypatch.setattr(joining, "_run", lambda config, _: started.append(config))

    def run(layout):
        plan = read_plan(layout)
        argv = worker_service(layout, plan, plan.workers[0]).argv
        status = main(["worker", *argv[len(WORKER) :]])
        return status or started.pop(), site_of(layout, plan, plan.workers[0])

    return run


def create_old(root, options, **wishes):
    create(layout := layout_at(root), Wish(1, 1, has_tables=bool(options), **wishes))
    (layout.worker("worker-0") / SITE_FILE).unlink(missing_ok=True)
    plan = json.loads(layout.plan_file.read_text()) | {"worker_options": options}
    del plan["has_tables"], plan["studies"], plan["brought_mib"]
    layout.plan_file.write_text(json.dumps(plan))
    return layout


def test_a_worker_of_digits_gets_a_file_that_moves_with_its_testnet(tmp_path, start):
    config, usual = start(create_old(tmp_path / "a", []))
    assert config == usual
    config, usual = start(layout_at((tmp_path / "a").rename(tmp_path / "b")))
    assert config == usual


@pytest.mark.parametrize("table", ["./data.npz", "./patients.csv"])
def test_only_the_digits_of_an_earlier_testnet_need_no_epsilon(tmp_path, start, table):
    create(layout := layout_at(tmp_path), Wish(1, 1))
    stored = json.loads((file := layout.worker("worker-0") / SITE_FILE).read_text())
    del stored["consent"]["is_private_only"]
    file.write_text(json.dumps(stored | {"data": {"tables": {"main": table}}}))
    config, usual = start(layout)
    assert (config == usual) == config.consent.accepts_terms(None) == (table == "./data.npz")


def test_the_stored_options_of_a_training_hold(tmp_path, start):
    options = ["--protection", "none", "--any-partner", "--device", "cpu"]
    config, usual = start(create_old(tmp_path, [options], batches=("a/*",), modules=("n:Net",)))
    assert config == replace(usual, consent=replace(usual.consent, dp_sgd=None, partners=None))


def test_the_stored_options_of_a_study_hold(tmp_path, start):
    options = ["--allow-study=all", "--approve-all", f"--partner={tmp_path}/keys/bob.pem"]
    options += [f"--data={tmp_path}/a.csv", "--separator=;"]
    config, usual = start(create_old(tmp_path, [options], has_ray=False))
    assert config.data == SiteData.of(tmp_path / "a.csv", TableOptions(";"))
    assert config.studies == StudyConsent(frozenset({"all"}), approves_all=True)
    assert (config.consent.submitters, config.cluster) == (usual.consent.submitters, None)


def test_a_site_that_has_lost_its_file_gets_no_other_consent(tmp_path, start, capsys):
    create(layout := layout_at(tmp_path), Wish(1, 1, has_tables=True))
    assert start(layout)[0] == 2
    assert "site_config_malformed" in capsys.readouterr().out
