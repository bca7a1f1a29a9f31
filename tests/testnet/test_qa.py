"""`aios testnet qa` without nodes: what it reads from logs, its report, and its campaign."""

import json
import re
from dataclasses import asdict, replace
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace

import pytest
from matplotlib.image import imread

from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.config import load_config
from p2p_aios.sdk.transport import CONNECTIONS_MAX
from testnet.lab.bench.machine import describe_machine
from testnet.lab.qa import campaign
from testnet.lab.qa.campaign import Campaign, run_campaign
from testnet.lab.qa.catalogue import TRIALS
from testnet.lab.qa.isolation import require_namespaces
from testnet.lab.qa.load import NODES_PER_CLIENT, TransferLoad
from testnet.lab.qa.logs import LoggedBlock, final_per_s, find_forks, read_blocks, read_echoes
from testnet.lab.qa.plots import draw_plots
from testnet.lab.qa.report import meets_target, write_page
from testnet.lab.qa.results import INTERIM, TrialFindings
from testnet.lab.qa.speed import check_overload, saturation_of
from testnet.lab.qa.story import score_predictions
from testnet.lab.qa.topology import VirtualHost

MACHINE = describe_machine() | {"day": "2026-01-31"}
HELD = {"the trial reaches its end": ""}


def line(height, hash="aa"):
    return (
        "1970-01-01 00:01:40,250 I p2p_aios.node.chain.finality "
        f"block height={height} epoch=0 view=9 hash={hash} tx=3 bytes=600 lag_ms=125\n"
    )


def step(offered, final):
    rates = {"offered_per_s": offered, "final_per_s": final}
    return rates | {"latency_p50_ms": 500, "latency_p95_ms": 900, "cores": 1.5, "rss_mb": 200}


def finality(trial, ms, delay_ms=0, loss_percent=0):
    """ms: None if no block became final."""
    names = ("finality", "latency", "round_trip")
    figures = {f"{name}_p{percent}_ms": ms for name in names for percent in (50, 95)}
    figures |= {"validators": 4, "delay_ms": delay_ms, "loss_percent": loss_percent}
    figures |= {"delay_by": "netem" if delay_ms else None, "idle_round_trip_p50_ms": 2 * delay_ms}
    figures |= {"pings": 50, "pings_lost": 0, "cores": 0.5, "blocks_per_s": 2}
    return TrialFindings(trial, 5, HELD, figures, {"finality_ms": [ms] if ms else []}, MACHINE)


def test_blocks_are_read_from_whole_lines() -> None:
    log = line(7) + "1970-01-01 00:01:41,000 W other words\n" + line(8)[:-2]
    (block,) = read_blocks(log)
    assert block == LoggedBlock(7, "aa", 3, 100.25, 125)
    assert block.timestamp_s == 100.125


def test_a_fork_is_seen_between_hosts_and_across_a_restart() -> None:
    assert find_forks({"a": line(1) + line(2, "bb"), "b": line(1) + line(1)}) == []
    assert find_forks({"a": line(1), "b": line(1, "bb")}) == ["height 1: aa on a, bb on b"]
    assert find_forks({"a": line(1) + line(1, "bb")}) == ["height 1: aa on a, bb on a"]


def test_a_ping_that_is_still_on_its_way_is_not_lost() -> None:
    echo = "64 bytes from 10.77.4.2: icmp_seq={} ttl=63 time={} ms\n"
    log = echo.format(1, 40.5) + echo.format(4, 201) + "6 packets transmitted, 2 received\n"
    assert read_echoes(log) == ([40.5, 201], 2)
    assert read_echoes("") == ([], 0)


def test_a_rate_counts_whole_blocks_and_a_stall() -> None:
    blocks = [LoggedBlock(height, "", 50, height / 2, 0) for height in range(20)]
    assert final_per_s(blocks, 1, 4) == final_per_s(blocks, 1.1, 4.4) == 100
    assert final_per_s(blocks[:3], 0, 10) == 15
    assert final_per_s(blocks[:13], 0, 11) == 60
    assert final_per_s([], 0, 10) == 0


def test_saturation_is_below_the_first_overload() -> None:
    assert saturation_of([step(250, 250), step(500, 450), step(1000, 899), step(1500, 1500)]) == 500
    assert saturation_of([step(250, 100)]) is None


@pytest.mark.parametrize(
    ("final", "refusal_ms", "codes", "violations"),
    [
        (800, 1000, [], []),
        (1900, None, [], []),
        (799, 100, [], ["799 of 1,000"]),
        (0, None, [], ["0 of 1,000", "nothing was refused"]),
        (900, 1001, [], ["refusals took 1,001 ms"]),
        (900, 100, ["deadline_exceeded"], ["an answer was deadline_exceeded"]),
    ],
)
def test_a_collapse_or_a_slow_refusal_fails_the_trial(final, refusal_ms, codes, violations):
    result = TrialFindings("throughput", 5)
    refusals = {"refusal_p50_ms": refusal_ms, "other_refusals": codes}
    check_overload(result, step(2000, final) | refusals, best_per_s=1000)
    assert [how.removeprefix("at 2,000/s, ") for how in result.checks.values() if how] == violations


def test_the_target_is_three_delays_and_60_ms() -> None:
    for delay_ms, bound_ms in ((20, 120), (100, 360)):
        verdicts = [
            meets_target(finality("", ms, delay_ms)) for ms in (bound_ms, bound_ms + 1, None)
        ]
        assert verdicts == [True, False, False]
    assert meets_target(finality("", 500)) is meets_target(finality("", 500, 20, 5)) is None


def test_a_violation_stays_and_a_trial_without_checks_has_not_passed() -> None:
    result = TrialFindings("kills", 5)
    assert not result.has_passed
    result.check("safe")
    assert result.has_passed
    result.check("safe", list("abcde"))
    result.check("safe")
    assert (result.has_passed, result.checks) == (False, {"safe": "a; b; c; and 2 more"})


def test_predictions_are_compared_with_the_most_common_label(tmp_path) -> None:
    (tmp_path / "out.csv").write_text("income,prediction,p\na,a,1\na,a,1\nb,b,1\nc,a,1\n")
    assert score_predictions(tmp_path / "out.csv") == (0.75, 0.5)


def test_the_report_shows_figures_plots_and_failures() -> None:
    timeline = {
        "blocks": [["node-0", 0.5, 1, 10], ["node-1", 0.6, 1, 10], ["node-0", 4.0, 2, 90]],
        "events": [[1.0, "cut 2|2"]],
        "recoveries": [{"after": "the partition 2|2", "recovery_s": 2.5}],
    }
    rates = {"sustained_per_s": 1000, "final_max_per_s": 1100}
    steps = {"steps": [step(1000, 1000), step(1500, 1100)]}
    results = [
        TrialFindings("throughput", 5, HELD, rates, steps, MACHINE),
        finality("finality-13", None),
        finality("delay-20", 100, 20),
        finality("delay-100", 400, 100),
        TrialFindings("partition", 5, HELD, {}, timeline, MACHINE),
        TrialFindings("story", 5, {"it ends": "a `log`\n# <b>\x1b[2J"}, machine=MACHINE),
    ]
    plots = draw_plots(results)
    page = write_page(results, plots)
    assert re.findall(r"!\[.*\]\((.*)\)", page) == [
        *("qa-throughput.png", "qa-delay.png", "qa-partition.png")
    ]
    assert len(plots) == 3
    assert all(imread(BytesIO(plot)).std() > 0 for plot in plots.values())
    for words in (
        "**5 of 6 trials have passed.** Not run: finality-4, finality-7, loss-1,",
        "| throughput | passed | finalizes up to 1,100 transfers/s |",
        "| 1,500 | 1,100 | no | 500 / 900 |",
        "median finality 100 ms |",
        "median finality 400 ms |",
        "| the partition 2\\|2 | 2.5 |",
        "| story | **failed** |",
        "- **story** violates *it ends*: `a 'log' # <b>",
    ):
        assert words in " ".join(page.split())
    assert "\x1b" not in page


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The trials that a campaign starts. They end at once, and `kills` fails."""
    trials = []

    def run_at_once(order, _tell):
        trials.append(order.trial)
        violation = "it stands" if order.trial == "kills" else ""
        return TrialFindings(order.trial, order.seconds, {"the chain goes on": violation})

    monkeypatch.setattr(campaign, "require_namespaces", lambda: None)
    monkeypatch.setattr(campaign, "SQUID", "squid")
    monkeypatch.setattr(campaign, "fetch_encoder", lambda: "models")
    monkeypatch.setattr(campaign, "describe_machine", lambda: MACHINE)
    monkeypatch.setattr(campaign, "run_isolated", run_at_once)
    return trials


def test_a_campaign_continues_and_repeats_only_what_is_named(started, tmp_path) -> None:
    def run(wanted):
        started.clear()
        run_campaign(wanted, lambda _: None)
        return list(started)

    everything = Campaign(tmp_path, (), 5)
    assert run(replace(everything, scenarios=["delay", "delay-20"])) == ["delay-20", "delay-100"]
    assert set(TRIALS) - set(run(everything)) == {"delay-20", "delay-100", "upgrade", "soak"}
    assert run(everything) == []
    assert run(replace(everything, scenarios=["story"])) == ["story"]
    assert len(run(replace(everything, seconds=6))) == len(TRIALS) - 2


@pytest.mark.usefixtures("started")
@pytest.mark.parametrize(("seconds", "lengths"), [(10, [10, 120]), (7200, [120, 7200])])
def test_only_the_soak_is_long(tmp_path, seconds, lengths) -> None:
    results = run_campaign(Campaign(tmp_path, ["partition", "soak"], seconds), lambda _: None)
    assert [result.seconds for result in results] == lengths


@pytest.mark.usefixtures("started")
def test_an_interrupted_trial_leaves_a_report_of_what_it_has_kept(tmp_path, monkeypatch) -> None:
    def interrupt(order, _tell):
        found = TrialFindings(order.trial, order.seconds, {"no program ends": "bob has"})
        Path(order.logs, INTERIM).write_text(json.dumps(asdict(found)))
        raise KeyboardInterrupt

    monkeypatch.setattr(campaign, "run_isolated", interrupt)
    with pytest.raises(KeyboardInterrupt):
        run_campaign(Campaign(tmp_path, ["soak"], 200), lambda _: None)
    page = (tmp_path / "qa.md").read_text()
    assert "*no program ends*: `bob has`" in page
    assert "*the trial reaches its end*: `it was interrupted`" in page


@pytest.mark.usefixtures("started")
def test_a_failed_trial_gives_status_1(tmp_path, capsys) -> None:
    assert main(["testnet", "qa", "partition", "-o", str(tmp_path)]) == 0
    assert main(["testnet", "qa", "kills", "-o", str(tmp_path)]) == 1
    assert 'kills violates "the chain goes on": it stands' in capsys.readouterr().out
    assert main(["testnet", "qa", "story", "-o", str(tmp_path), "--json"]) == 1
    trials = json.loads(capsys.readouterr().out)["trials"]
    assert [(each["trial"], each["has_passed"]) for each in trials] == [
        *(("partition", True), ("kills", False), ("story", True))
    ]


@pytest.mark.usefixtures("started")
def test_two_campaigns_cannot_share_a_folder(tmp_path) -> None:
    wanted = Campaign(tmp_path, ["story"], 5)
    with pytest.raises(Unavailable, match="qa_running"):
        run_campaign(wanted, lambda _: run_campaign(wanted, lambda _: None))


def test_without_squid_the_other_scenarios_run(started, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(campaign, "SQUID", None)
    with pytest.raises(Unavailable, match=r"qa_program_missing.*install squid$"):
        run_campaign(Campaign(tmp_path, ["story", "private"], 5), lambda _: None)
    assert started == []
    told = []
    run_campaign(Campaign(tmp_path, (), 5), told.append)
    assert "private is left out: squid is not installed" in told[0]
    assert set(TRIALS) - set(started) == {"private", "upgrade", "soak"}


def test_wrong_orders_are_refused_before_anything_is_written(tmp_path) -> None:
    for scenario, release, code in (
        ("storm", None, "unknown_scenario"),
        ("upgrade", None, "qa_release_wrong"),
        ("upgrade", tmp_path, "qa_release_wrong"),
    ):
        with pytest.raises(Invalid, match=code):
            run_campaign(Campaign(tmp_path / "qa", [scenario], 5, release), lambda _: None)
    assert list(tmp_path.iterdir()) == []


def test_a_missing_program_is_named_with_its_package(monkeypatch) -> None:
    monkeypatch.setattr("shutil.which", lambda name, **_: None if name == "nft" else name)
    with pytest.raises(Unavailable, match=r"nft is not installed.*install nftables$"):
        require_namespaces()


def test_the_senders_leave_connections_for_the_trial_that_watches(tmp_path) -> None:
    def add_host(name):
        return VirtualHost(name, "10.77.1.2", "10.78.1.2", tmp_path)

    topology = SimpleNamespace(add_host=add_host)
    testbed = SimpleNamespace(work=tmp_path, topology=topology, services=[], log_of=Path)
    for node in TransferLoad(testbed, 4).fleet.nodes:
        allowed = load_config(node.config).rpc.limits.client_connections_max
        assert allowed >= NODES_PER_CLIENT * CONNECTIONS_MAX + CONNECTIONS_MAX
