"""Commands and logs show and take the names of members, and the beginnings of ids."""

import logging
from dataclasses import replace

import pytest

from p2p_aios.cli.storage.commands import _parse_reader
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.membership.queries import NamedMember
from p2p_aios.sdk.names import find_member, label_members
from p2p_aios.system.names import remember_names
from p2p_aios.system.terminal import PlainFormatter
from p2p_aios.types.membership import MemberRole, NameMember
from tests.cli import conftest
from tests.rpc.private_world import serving_members
from tests.rpc.world import ALICE, BOB, TASK, VALIDATOR

SITE = NamedMember(ALICE.address, "North Clinic", (MemberRole.SITE,))
NODE = NamedMember(VALIDATOR.address, "North Clinic", tuple(MemberRole))
MEMBERS = NODE, SITE, replace(SITE, account=BOB.address, is_removed=True)


@pytest.fixture
def private(monkeypatch, request, keys):
    assert keys
    monkeypatch.setattr(conftest, "serving", serving_members)
    monkeypatch.setenv("AIOS_KEY", "alice")
    return request.getfixturevalue("node")


def test_commands_show_names_and_take_them_while_json_keeps_addresses(run, private):
    with private.paused():
        private.call(private.backend.act, (VALIDATOR, NameMember("North Clinic")))
    address = format_address(VALIDATOR.address)
    listed = run("validator", "list").out
    assert ("North Clinic" in listed, address in listed) == (True, False)
    assert run("validator", "list", "--json").json[0]["address"] == address
    assert f"{address} (North Clinic)" in run("account", "show", "north clinic").out
    assert "did you mean 'North Clinic'?" in run("account", "show", "Nort Clinic").err
    assert _parse_reader("North Clinic") == VALIDATOR.address


def test_the_beginning_of_an_id_is_enough(run, private):
    with private.paused():
        (id,) = private.call(private.backend.act, (ALICE, TASK))
    assert run("learn", "show", id.hex()[:6], "--json").json["id"] == id.hex()
    assert "model_untrained" in run("model", "show", id.hex()[:40]).err
    assert "no recent tasks" in run("learn", "show", f"{id[0] ^ 1:02x}00").err


def test_namesakes_are_told_apart_by_their_roles():
    assert find_member(MEMBERS, "North Clinic", MemberRole.SITE) == SITE
    assert find_member(MEMBERS, "North Clinic (site)") == SITE
    assert find_member(MEMBERS, "north clinic (validator)") == NODE
    with pytest.raises(Invalid, match="member_ambiguous"):
        find_member(MEMBERS, "North Clinic")
    with pytest.raises(Invalid, match="has been removed"):
        find_member(MEMBERS[2:], "North Clinic")


def test_a_log_has_names_but_its_paths_and_commands_stay():
    remember_names(label_members(MEMBERS))
    node, site, gone = (format_address(member.account) for member in MEMBERS)
    kept = f"in workers/{site}; run `aios network admit {site}`"
    line = PlainFormatter().format(logging.makeLogRecord({"msg": f"{node}, {site}, {gone} {kept}"}))
    assert line == f"North Clinic (validator), North Clinic, North Clinic (removed) {kept}"
