"""What a node says is wrong with it, and what it writes to its log."""

import logging
import shutil
from dataclasses import replace

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.activation.queries import ChaptersView, ChapterVote
from p2p_aios.node.config import ComputeSection, NetworkSection, NodeConfig, RpcSection
from p2p_aios.node.diagnosis import abilities
from p2p_aios.node.diagnosis.problems import REPEAT_FATAL_S, Problems
from p2p_aios.node.diagnosis.progress import ChainProgress, check_progress
from p2p_aios.types.activation import DatedEdition, Edition
from p2p_aios.types.committee import Member
from p2p_aios.types.views import NodeProblem
from tests.rpc.world import STATUS

MEMBERS = tuple(Member(bytes([seat]) * 20, bytes(33), bytes([seat]), 10) for seat in range(4))
WELL = ChainProgress(
    9, 0.5, quiet_s=0.2, tip_age_s=0.3, late_s=0, peers=3, highest=9, is_behind=False
)


def codes(problems):
    found = list(problems)
    assert all(each.remedy for each in found)
    return [each.code for each in found]


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        ({}, []),
        ({"peers": 0, "quiet_s": 5, "tip_age_s": 9000}, []),  # it has just started
        ({"peers": 0, "members": MEMBERS[:1]}, []),  # a lone validator
        ({"members": MEMBERS, "missing": MEMBERS[:1], "quiet_s": 20}, []),  # a leader is off
        ({"interval_s": 60, "quiet_s": 59, "peers": 0}, []),
        ({"is_behind": True, "highest": 10**9}, []),  # a peer lies
        ({"height": 0, "tip_age_s": -50}, []),
        ({"peers": 0, "quiet_s": 11}, ["no_peers"]),
        ({"members": MEMBERS, "missing": MEMBERS[:2], "quiet_s": 11}, ["cut_off"]),
        ({"quiet_s": 31}, ["stalled"]),
        ({"quiet_s": 31, "peers": 0, "members": MEMBERS[:1]}, ["stalled"]),
        ({"quiet_s": 31, "is_behind": True}, ["stalled"]),
        ({"is_behind": True, "late_s": 11}, ["behind"]),
        ({"tip_age_s": -3}, ["clock_wrong"]),
        ({"tip_age_s": 60, "late_s": 31}, ["clock_wrong"]),
    ],
)
def test_progress_is_judged(seen, expected):
    assert codes(check_progress(replace(WELL, **seen))) == expected


def test_a_stall_tells_for_how_long_and_who_is_missing():
    seen = replace(WELL, quiet_s=40, tip_age_s=600, members=MEMBERS, missing=MEMBERS[3:])
    (problem,) = check_progress(seen)
    for part in ("10 min", "1 of 4", "25 %", format_address(MEMBERS[3].address)):
        assert part in problem.message


def test_chapters_that_the_program_lacks_are_told():
    old, new, newer = (Edition("money", version, b"x") for version in (1, 2, 3))
    votes = (ChapterVote(bytes(20), newer, 9),)
    view = ChaptersView((DatedEdition(old, 0),), (DatedEdition(new, 8),), votes, 9)
    known = [Edition("money", version) for version in (1, 2, 3)]
    assert codes(abilities.check_chapters(view, known)) == []
    adopted, proposed = abilities.check_chapters(view, known[:1])
    assert ("version 2" in adopted.message, "epoch 8" in adopted.remedy) == (True, True)
    assert "version 3 of chapter 'money'" in proposed.message
    too_late = replace(view, epoch_min=10)
    assert codes(abilities.check_chapters(too_late, known[:2])) == []


def test_missing_abilities_are_told(tmp_path, monkeypatch):
    assert codes(abilities.check_scoring(["model_malformed"])) == [], "the task is at fault"
    (unscored,) = abilities.check_scoring(["base_not_allowed"])
    assert "compute.bases" in unscored.remedy
    assert codes(abilities.check_registration(bytes(20), b"a", b"b")) == ["peer_key_wrong"]
    usage = shutil.disk_usage(tmp_path)._replace(free=1 << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    assert codes(abilities.check_space(tmp_path)) == ["disk_low"]


def test_an_address_that_the_machine_has_lost_is_named():
    config = NodeConfig(None, NetworkSection("/ip4/0.0.0.0/tcp/9645"), RpcSection("localhost:1"))
    assert codes(abilities.check_addresses(config)) == []
    compute = ComputeSection(node_ip="192.0.2.7")
    moved = NodeConfig(
        None, NetworkSection("/ip4/192.0.2.7/tcp/1"), RpcSection("192.0.2.7:2"), compute
    )
    (gone,) = abilities.check_addresses(moved)
    assert (gone.code, gone.is_fatal) == ("address_gone", False)
    assert gone.message == (
        "this machine no longer has the address 192.0.2.7, which is named in rpc.listen and "
        "network.listen and compute.node_ip"
    )


def test_a_problem_is_logged_at_its_beginning_now_and_then_and_at_its_end(caplog):
    caplog.set_level(logging.INFO)
    now_s = 0
    problems = Problems(lambda: now_s)
    for now_s in range(int(REPEAT_FATAL_S) + 5):
        problems.report("test", NodeProblem("stalled", f"for {now_s} s", True, "look"))
    problems.report("another")
    assert codes(problems.current()) == ["stalled"]
    problems.report("test")
    assert caplog.messages == [
        "problem=stalled for 0 s; look",
        "problem=stalled for 60 s; look",
        "problem=stalled has ended",
    ]


def test_problems_always_fit_into_a_status():
    problems = Problems()
    many = [NodeProblem(f"p{number}", "ü" * 5000, number == 50, "x") for number in range(60)]
    problems.report("test", *many)
    status = replace(STATUS, problems=problems.current())
    assert schema.decode(type(status), schema.encode(status)).problems[0].code == "p50"
