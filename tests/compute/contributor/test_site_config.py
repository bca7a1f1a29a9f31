"""The file of a site: it keeps every setting, and a damaged one starts nothing."""

import json
import math
from pathlib import Path

import pytest

from compute.contributor.api import (
    BatchConsent,
    Consent,
    DpSgd,
    OperatorCluster,
    OwnCluster,
    OwnHead,
    SiteConfig,
    SiteData,
    StudyConsent,
    run_site,
)
from compute.contributor.config_file import read_site_config, write_site_config
from compute.flower.child import InstalledApp
from compute.studies.rules import DisclosureRules
from p2p_aios.cli.main import main
from p2p_aios.cli.worker import joining
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.system.settings import Profile, write_profile
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import AllowedBases
from tests.cli.test_cli_invitations import SAMPLE
from tests.compute.contributor.test_worker_commands import KEY, join, options  # noqa: F401

NODES = ("http://127.0.0.1:9",)
LEAST = {"format": 1, "folder": "own", "nodes": NODES}
OPERATOR = OperatorCluster("127.0.0.2:1", Path("/token"), 2)
APP = InstalledApp(
    Path("/a"), "ab", Path("/p"), {"a": True, "b": 1, "c": 1.0, "d": "inf", "e": -math.inf}
)
DATA = SiteData(
    {"z": Path("/not utf-8 \udcff.csv"), "a": cid_of(b"rows")},
    TableOptions(";", header=False, names=('a,"b"', " c"), skip_rows=0),
    mappings=(("a", Path("/a.toml")),),
    recoded=(("sex", "w", "female"),),
)


@pytest.mark.parametrize(
    "settings",
    [
        {"data": DATA, "kinds": (), "page": 0, "cluster": OwnHead()},
        {"consent": Consent(frozenset({KEY.address}), dp_sgd=None, partners=None)},
        {"consent": Consent(dp_sgd=DpSgd(1, 2.5), epsilon_max=math.inf), "cluster": OPERATOR},
        {"studies": StudyConsent(frozenset({"flower"}), DisclosureRules(5), True, APP)},
        {"studies": StudyConsent(), "checkpoint": SAMPLE.checkpoint, "bond": 2**63},
        {"batches": BatchConsent(AllowedBases(("a/*",))), "cluster": OwnCluster("a:1")},
        {"kinds": (JobKind.TRAIN,), "home": KEY.address, "chain_id": bytes(32)},
    ],
)
def test_a_file_keeps_every_setting_with_its_type(tmp_path, settings):
    config, file = SiteConfig(tmp_path, NODES, **settings), tmp_path / "site.json"
    write_site_config(file, config)
    again = read_site_config(file)
    assert (again, repr(again)) == (config, repr(config))
    assert file.stat().st_mode & 0o077 == 0
    if again.studies and again.studies.app:
        assert repr(again.studies.app.node_config) == repr(APP.node_config)


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"format": 2}, "a later AIOS"),
        ({"token": "sesame"}, "unknown token"),
        ({"nodes": ["http://me:sesame@127.0.0.1:9"]}, "password"),
        ({"folder": None}, "folder: "),
        ({"consent": {"colluders": -1}}, "colluders must not be negative"),
        ({"capacity": 0}, "capacity: "),
        ({"consent": {"is_any_task": "no"}}, "consent: is_any_task: "),
        ({"consent": {"partners": ["sesame"]}}, "consent: partners: "),
        ({"consent": {"dp_sgd": {"clip": 0}}}, "clip must be above 0"),
        ({"consent": {"dp_sgd": {"proven_for": 1}}}, "unknown proven_for"),
        ({"data": {"renamed": [["a"]]}}, "data: renamed: "),
        ({"cluster": {"cpus": 1}}, "OwnHead"),
        ({"cluster": {"type": "OwnCluster"}}, "cluster: address is missing"),
    ],
)
def test_a_damaged_file_names_its_fault(tmp_path, change, words):
    (file := tmp_path / "site.json").write_text(json.dumps(LEAST | change))
    with pytest.raises(Invalid, match=f"site_config_malformed.*{words}") as refusal:
        read_site_config(file)
    assert "sesame" not in refusal.value.message


def test_the_command_takes_either_options_or_their_file(options, monkeypatch, tmp_path, capsys):  # noqa: F811
    started, file = [], tmp_path / "site.json"
    monkeypatch.setattr(joining, "_run", lambda config, _: started.append(config))
    monkeypatch.setenv("AIOS_TOKEN", "sesame")
    assert join(options, "--epsilon=2", "--leave-out=name", f"--folder={tmp_path / 'own'}") == 0
    write_site_config(file, started[0])
    assert "sesame" not in file.read_text()
    stored = {"--config": str(file), "--key": options["--key"]}
    assert join(stored) == 0
    assert started[0] == started[1]
    assert join(stored, "--leave-out=age") == join(stored, f"--rpc={NODES[0]}") == 2
    assert main(["worker", "service", "--", f"--config={file}"]) == 0
    assert f'"{tmp_path / "own"}" /tmp' in capsys.readouterr().out


def test_no_unit_is_written_for_an_option_beside_the_file(tmp_path, capsys):
    (file := tmp_path / "site.json").write_text(json.dumps(LEAST))
    assert main(["worker", "service", "--", f"--config={file}", "--min-cell=9"]) == 2
    printed = capsys.readouterr()
    assert not printed.out
    assert "with --config" in printed.err


def test_the_unit_of_a_worker_that_prints_json_is_plain_text(capsys):
    assert main(["worker", "service", "--", "--data=a.csv", "--json"]) == 0
    assert "[Service]" in capsys.readouterr().out.splitlines()


@pytest.mark.parametrize("settings", [{"needs_approval": True}, {"studies": StudyConsent()}])
async def test_an_operators_cluster_gets_no_site_with_studies_or_approvals(tmp_path, settings):
    with pytest.raises(Invalid, match=r"site_config_malformed.*--address"):
        await run_site(SiteConfig(tmp_path, NODES, cluster=OPERATOR, **settings), KEY)


def test_no_file_switches_off_the_approvals_of_an_invited_site(options, monkeypatch, tmp_path):  # noqa: F811
    started, key = [], options["--key"]
    monkeypatch.setattr(joining, "_run", lambda config, _: started.append(config))
    monkeypatch.setenv("AIOS_HOME", str(tmp_path))
    write_profile(tmp_path, "east", Profile(key=key, member="east", roles="site"), is_default=True)
    (file := tmp_path / "site.json").write_text(json.dumps(LEAST))
    assert join({"--config": str(file), "--key": key}) == 0
    assert started[0].needs_approval
    assert started[0].invited.member == "east"
