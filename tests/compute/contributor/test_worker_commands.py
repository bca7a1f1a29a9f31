"""`aios worker`: options are checked before anything starts, and errors say what to do."""

import json
from pathlib import Path

import numpy as np
import pytest

from compute.contributor.standalone.own_head import OwnHead, settle_head
from compute.models.local_data import LocalData, save_local_data
from compute.privacy.accounts import find_accounts, name_place
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from p2p_aios.cli.main import main
from p2p_aios.cli.worker import joining
from p2p_aios.cli.worker.options import ConsentOptions
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.keystore import save_keystore

KEY = KeyPair.from_secret(b"\x09" * 32)
CHAIN = "ab" * 32


@pytest.fixture
def options(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    save_keystore(tmp_path / "key.pem", KEY, None)
    rows = LocalData(np.zeros((2, 3), np.float32), np.zeros(2, np.int64))
    save_local_data(tmp_path / "data.npz", rows)
    return {
        "--address": "127.0.0.2:1",
        "--token-file": str(tmp_path / "token"),
        "--key": str(tmp_path / "key.pem"),
        "--data": str(tmp_path / "data.npz"),
        "--chain-id": CHAIN,
        "--rpc": "http://127.0.0.1:9",
        "--ray-folder": str(tmp_path / "ray"),
    }


def join(options: dict[str, str], *more: str) -> int:
    line = [word for pair in options.items() for word in pair]
    return main(["worker", "join", *line, *more])


@pytest.mark.parametrize(
    ("option", "value", "code", "status"),
    [
        ("--address", "nowhere", "address_malformed", 2),
        ("--node-ip", "127.0.0.1", "address_unjoinable", 2),
        ("--chain-id", "ab", "chain_id_malformed", 2),
        ("--kinds", "train,dance", "kinds_malformed", 2),
        ("--fee-max", "much", "amount_malformed", 2),
        ("--home", "aios1nobody", "address_malformed", 2),
        ("--allow-submitter", "aios1nobody", "address_malformed", 2),
        ("--clip", "0", "clip_malformed", 2),
        ("--clip", "nan", "clip_malformed", 2),
        ("--partner", "aios1nobody", "address_malformed", 2),
        ("--epsilon", "nan", "usage", 2),
        ("--delta", "1e-5", "budget_malformed", 2),
        ("--checkpoint", "absent.json", "checkpoint_malformed", 1),
        ("--key", "absent.pem", "keystore_missing", 1),
        ("--token-file", "absent", "ray_token_missing", 3),
    ],
)
def test_join_names_the_option_at_fault(
    options: dict[str, str],
    capsys: pytest.CaptureFixture[str],
    option: str,
    value: str,
    code: str,
    status: int,
) -> None:
    assert join(options | {option: value}, "--json") == status
    told = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert told[-1]["error"]["code"] == code
    assert all(each["event"] == "agent" for each in told[:-1])


def test_a_budget_and_partners_need_no_further_option() -> None:
    named = ConsentOptions(epsilon_max=1, delta=1e-8, partners=[format_address(KEY.address)])
    assert named.consent() == Consent(epsilon_max=1, delta=1e-8, partners=frozenset({KEY.address}))
    assert ConsentOptions(is_any_partner=True, colluders=3).consent() == Consent(
        partners=None, colluders=3
    )


def test_budget_shows_the_account_of_a_file(options, capsys, tmp_path) -> None:
    def shown() -> dict[str, object]:
        assert main(["worker", "budget", "--data", options["--data"], "--json"]) == 0
        return json.loads(capsys.readouterr().out)

    assert shown() == {"data_epsilon": 0, "delta": 1e-6, "limit_epsilon": None, "limit_delta": None}
    budget = PrivacyBudget(find_accounts(tmp_path), None)
    budget.belong_to(name_place(Path(options["--data"])), tmp_path / "absent")
    budget.spend(passes=43, noise=8)
    assert shown()["data_epsilon"] == pytest.approx(8.67, abs=0.01)
    budget.spend(passes=1, noise=0)
    assert shown()["data_epsilon"] == "unbounded"


def test_join_settles_folder_and_chain_and_tells_them(
    options: dict[str, str], capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    assert join(options) == 3
    folder = tmp_path / "home" / "workers" / format_address(KEY.address)
    told = capsys.readouterr()
    assert f"chain {CHAIN}\nfolder {folder}\n" in told.out
    assert told.err.startswith("error [ray_token_missing]: ")
    assert (folder / "chain-id").read_text().strip() == CHAIN
    # What is pinned needs no option, and no node.
    del options["--chain-id"]
    assert join(options) == 3
    assert "[ray_token_missing]" in capsys.readouterr().err
    assert join(options | {"--chain-id": "cd" * 32}) == 1
    assert "error [chain_differs]: " in capsys.readouterr().err


@pytest.mark.parametrize(
    ("more", "served"),
    [
        ((), "this account only; see --allow-submitter"),
        (("--allow-submitter", format_address(KEY.address)), "this account and aios1"),
        (("--allow-any-task",), "all learning tasks: any stranger can choose"),
        (("--trust-cluster",), "everybody in the cluster"),
        (("--kinds", "evaluate"), "nobody"),
    ],
)
def test_join_tells_whom_the_data_serves(
    options: dict[str, str],
    capsys: pytest.CaptureFixture[str],
    more: tuple[str, ...],
    served: str,
) -> None:
    assert join(options, *more) == 3
    assert f"\ntrains for {served}" in capsys.readouterr().out


def test_join_needs_a_node_to_learn_the_chain(
    options: dict[str, str], capsys: pytest.CaptureFixture[str]
) -> None:
    del options["--chain-id"]
    assert join(options) == 3
    assert "[node_unreachable]" in capsys.readouterr().err
    assert join(options, "--no-register") == 3
    assert "[node_unreachable]: no answer from http://127.0.0.1:9" in capsys.readouterr().err


def test_head_refuses_an_address_that_cannot_be_joined(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    line = ["worker", "head", "--address", "127.0.0.1:6379", "--token-file", str(tmp_path / "t")]
    assert main(line) == 2
    assert "[address_unjoinable]" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["head", "join", "attach"])
def test_help_teaches(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["worker", command, "--help"]) == 0
    assert capsys.readouterr().out.count(f"aios worker {command}") > 1


def test_a_head_says_at_once_why_it_cannot_start(tmp_path, capsys, monkeypatch) -> None:
    monkeypatch.setattr("compute.cluster.head.DASHBOARD_MODULES", ("not_installed",))
    files = ["--token-file", str(tmp_path / "token"), "--ray-folder", str(tmp_path / "ray")]
    for line, why in (
        ("127.0.0.2:16379", "Ray keeps the TCP ports 10002 to 19999 for its workers"),
        ("203.0.113.77:6379", "is no IPv4 address of this machine"),
        ("127.0.0.2:6379 --dashboard", "the extra `dashboard`"),
    ):
        assert main(["worker", "head", *files, "--address", *line.split()]) == 1
        assert why in capsys.readouterr().err


def test_cpus_start_a_head_only_without_another_cluster(options, monkeypatch) -> None:
    started = []
    monkeypatch.setattr(joining, "_run", lambda config, _: started.append(config))
    assert join(options, "--cpus", "3") == join(options, "--cpus", "5", "--standalone") == 0
    assert (started[0].cluster.cpus, started[1].cluster.cpus) == (3, 5)
    assert join(options, "--cpus", "3", "--ray", "127.0.0.2:1") == join(options, "--dashboard") == 2


def test_two_workers_of_one_host_never_take_the_same_port(tmp_path, caplog) -> None:
    wish, url = OwnHead(ray_folder=tmp_path / "ray"), "http://127.0.0.1:9"
    with settle_head(wish, tmp_path, url) as first, settle_head(wish, tmp_path, url) as second:
        assert first.address != second.address
    assert f"Ray moves from {first.address} to {second.address}" in caplog.text
