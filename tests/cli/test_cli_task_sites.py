"""What a submitter says to the sites of a task, and hears about them."""

import re
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from compute.exact.parameters import write_parameters
from compute.export.descriptions import short_address
from compute.planning.taskfile import read_task
from p2p_aios.crypto.keys import format_address
from p2p_aios.solo.chain import open_solo
from p2p_aios.solo.rounds import play_round
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from p2p_aios.types.learning import (
    DecideTask,
    NamedContributor,
    Reason,
    RoundResult,
    Score,
    SeatRefusal,
)
from p2p_aios.types.membership import DecideMembership, MembershipParameters, NameMember
from p2p_aios.types.model import count_parameters
from p2p_aios.types.sites import DescribeSite
from tests.cli.test_cli_tasks import new, tables  # noqa: F401
from tests.compute.export.training import register_worker, train_on_chain
from tests.ledger.membership.closed import closed_editions
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, GENESIS, TASK, VALIDATOR, WORKER


def test_purpose_and_table_go_into_a_file_in_a_new_folder(run):
    purpose = 'Plan "beds"\n# für 2030'
    assert new(run, "--purpose", purpose, "--table", "labs", "-o", "a/b/t.toml").code == 0
    task = read_task(Path("a/b/t.toml")).task
    assert (task.purpose, task.table) == (purpose, "labs")
    for wrong in ("ü" * 600, "\udcff"):
        assert "--purpose" in new(run, "--purpose", wrong).err


@pytest.mark.usefixtures("keys")
def test_the_submitter_hears_for_whom_the_task_waits(run, node):
    with node.paused():
        node.call(register_worker, node.backend)
        node.call(node.backend.act, (WORKER, DescribeSite((), needs_approval=True)))
    new(run, "--site", format_address(WORKER.address), "--purpose", "Old")
    sent = run("learn", "submit", "task.toml", "--key", "alice", "--purpose", "Plan beds")
    id, name = sent.out.split()[1], short_address(WORKER.address)
    shown = run("learn", "show", id).out
    assert "Plan beds" in shown
    for text in (sent.err, shown):
        assert f"waits up to 30 days for the approval of: {name}\noff: {name}" in text
    refusal = SeatRefusal("task_not_approved", "", is_final=True)
    with node.paused():
        node.call(node.backend.act, (WORKER, DecideTask(bytes.fromhex(id), refusal)))
        node.call(node.backend.finalize)
    assert f"{name} declined: " in run("learn", "follow", id).err


@pytest.mark.usefixtures("keys")
def test_a_private_network_shows_names_and_no_coins(run, monkeypatch, request):
    private = replace(GENESIS, chapters=closed_editions(MembershipParameters(is_private=True)))

    @asynccontextmanager
    async def serve():
        async with open_solo(private, VALIDATOR) as solo, serving(backend=solo) as served:
            members = tuple(sorted((ALICE.address, WORKER.address)))
            await solo.act((VALIDATOR, DecideMembership(members, True)))
            await solo.act((ALICE, NameMember("University")), (WORKER, NameMember("East Clinic")))
            await register_worker(solo)
            await solo.act((WORKER, DescribeSite((), needs_approval=True)))
            yield served

    monkeypatch.setattr("tests.cli.conftest.serving", serve)
    monkeypatch.setattr("p2p_aios.system.names._NAMES", {})
    request.getfixturevalue("node")
    monkeypatch.setenv("AIOS_KEY", "alice")
    ran = [new(run, "--site", "East Clinic"), sent := run("learn", "submit", "task.toml")]
    assert "approval of: East Clinic" in sent.err
    assert "all members of the network can read the test rows" in sent.err
    ran += [run("learn", verb, sent.out.split()[1]) for verb in ("show", "cancel", "follow")]
    assert not re.findall("AIOS|aios1|bond", "".join(each.out + each.err for each in ran))


def test_a_model_says_which_named_sites_took_no_part(run, node):
    named = tuple(NamedContributor(site.address) for site in (WORKER, BOB))
    with node.paused():
        node.call(register_worker, node.backend)
        id = node.call(lambda: train_on_chain(node.backend, contributors=named, purpose="Why"))
    assert "named, but never took part" in run("model", "show", id.hex()).out
    assert run("verify", "model", "--task", id.hex()).code == 0


def test_why_says_which_cause_no_change_had(run, node):
    solo, size = node.backend, count_parameters(TASK.model)
    result = RoundResult(TASK.base, Score(1, 1, 360), (0,), 1, (Reason.NO_CHANGE,))
    with node.paused():
        node.call(register_worker, solo)
        (id,) = node.call(solo.act, (ALICE, replace(TASK, aggregation=DEFAULT_AGGREGATION)))
        for number, cause in enumerate(("its update was zero", "screening left its update out:")):
            update = solo.blobs.put(write_parameters(np.full(size, number, np.int32)))
            node.call(play_round, solo, id, number, [WORKER], update, result)
            assert f"{format_address(WORKER.address)}: {cause}" in run("learn", "why", id.hex()).out


@pytest.mark.usefixtures("keys", "node")
def test_gov_power_takes_a_key(run):
    assert run("gov", "power", "--key", "bob").out == run("gov", "power", "bob").out != ""
