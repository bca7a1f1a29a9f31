"""Sites with a Flower app and without a table, on the real ledger."""

import os
import signal
import subprocess
import sys
import time
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import safetensors.numpy
import trio

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.limits import USED
from compute.contributor.approval.standing import StandingRule
from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.studies.app import SiteApp
from compute.contributor.studies.used_rows import UsedRows
from compute.privacy.accounts import find_accounts, name_place, read_account
from compute.privacy.budget import PrivacyBudget
from compute.sdk.contributing import StudyConsent
from compute.sdk.studies import cancel_study, order_study, submit_study
from compute.sdk.study_folder import save_study
from compute.verify.study import verify_study
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.studies.records import AGREEMENTS
from p2p_aios.types.privacy import UNBOUNDED
from p2p_aios.types.studies import StopCause, StudyStatus
from tests.compute.contributor.false_node import FalseNode
from tests.compute.contributor.restores import restore_after_upload
from tests.compute.contributor.test_study_site import (  # noqa: F401
    KEYS,
    RULES,
    SITES,
    hurry,
    open_consortium,
)
from tests.compute.flower.apps import install, needs_flower, write_app
from tests.rpc.world import ALICE

pytestmark = needs_flower
AVERAGING = replace(RULES, allows_averaging=True)
HANG = """
child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"], start_new_session=True)
Path("draft").write_text(f"{os.getpid()} {child.pid}")
Path("draft").rename("pids")
time.sleep(600)
"""  # noqa: E501


@pytest.fixture
async def sites(tmp_path):
    async with open_consortium(tmp_path) as sites:
        sites.app, sites.rows, sites.files = write_app(tmp_path / "app"), sites.files, [None] * 2

        async def start(site, rules=AVERAGING, **changes):
            app = install(sites.app, site, rows=str(sites.rows[site]))
            await sites.start(site, studies=StudyConsent({"flower"}, rules, app=app), **changes)

        async def order(app=sites.app, **run_config):
            made = partial(order_study, "flower", app=install(app), run_config=run_config)
            return await trio.to_thread.run_sync(made)

        for site in range(2):
            await start(site)
        sites.start_app, sites.order = start, order
        yield sites


async def send(sites, function, *arguments):
    returned = []

    async def call():
        returned.append(await function(sites.client, ALICE, *arguments))

    sites.nursery.start_soon(call)
    return (await sites.rig.until(lambda: returned))[0]


async def submit(sites, order):
    return await send(sites, submit_study, order, SITES)


def are_gone(app):
    return not any(Path("/proc", pid).exists() for pid in (app / "pids").read_text().split())


async def test_an_approved_app_keeps_its_state_over_a_restart_and_is_on_record(sites):
    await sites.start_app(0, needs_approval=True)
    id, desk = await submit(sites, await sites.order()), RequestDesk(sites.folders[0])
    request = (await sites.rig.until(lambda: desk.latest(id))).request
    assert "runs with your rights" in request.leaves
    assert install(sites.app).hash in request.question
    assert not StandingRule(columns=("x",)).covers(request)
    (shown,) = await sites.aios("worker", "requests", id.hex())
    await sites.aios("worker", "approve", shown["id"], "--fingerprint", shown["fingerprint"])
    await sites.halt(id, 5)  # Round 2 is trained, and its weights have not left.
    await sites.start_app(0, needs_approval=True)
    assert await sites.ending(id) is StudyStatus.DONE
    saved = await save_study(sites.client, id, ALICE, folder := sites.rig.folder / "result")
    rows = saved.result.tables["metrics"].rows
    assert [row[3] for row in rows if row[2] == "calls"] == [1, 2]
    weights = safetensors.numpy.load_file(file := folder / "model.safetensors")
    assert weights["weight"][0].tolist() == pytest.approx([1000 + 5 / 3, 5 / 3], rel=3e-7)
    assert not verify_study(folder).differences
    file.write_bytes(file.read_bytes() + b"\n")
    assert ["model.safetensors" in text for text in verify_study(folder).differences] == [True]
    sent = [it for it in read_entries(SiteLog(sites.folders[0], KEYS[0].address)) if it.step]
    assert {(it.table, it.version, it.rows) for it in sent} == {
        ("(Flower app)", install(sites.app).hash, None)
    }
    memory, partner = UsedRows(sites.folders[0] / USED), format_address(KEYS[1].address)
    use = SiteApp(None, None, None, None).use
    assert not memory.concerns(use, [partner], 10)
    assert "other partners" in memory.concerns(use, [partner, "another"], 10)[0]
    assert read_account(find_accounts(folder), name_place(sites.rows[0])).cost == UNBOUNDED


async def test_a_restored_site_sends_no_second_update(sites, monkeypatch):
    await sites.halt(id := await submit(sites, await sites.order()), 3)
    await sites.start_app(0)
    sent = await restore_after_upload(sites, id, 5, partial(sites.start_app, 0), monkeypatch)
    assert (await sites.ending(id))[:2] == (StopCause.FAILED, "study_state_lost")
    assert len(sent[5]) == 1


async def test_a_site_declines_what_its_owner_has_not_approved(sites):
    async def ending(order):
        return (await sites.ending(await submit(sites, order)))[:2]

    order, code = await sites.order(), (file := sites.app / "sums" / "app.py").read_text()
    other = replace(order, settings=order.settings.replace(install(sites.app).hash, "0" * 64))
    assert await ending(other) == (StopCause.DECLINED, "flower_app_not_approved")
    undeclared = order.settings.replace('"run_config":"{}"', r'"run_config":"{\"a\":1}"')
    assert (await ending(replace(order, settings=undeclared)))[1] == "flower_config_malformed"
    await sites.start_app(0, RULES)
    assert await ending(order) == (StopCause.DECLINED, "flower_app_not_approved")
    await sites.start_app(0)
    await sites.halt(id := await submit(sites, order), 1)
    await sites.start_app(0)
    file.write_text(f"open('ran', 'w')\n{code}")
    assert (await sites.ending(id))[1] == "flower_app_changed"
    assert not (sites.app / "ran").exists()


async def test_a_false_record_does_not_pass_off_the_approved_app_for_another(sites):
    order, node = await sites.order(), FalseNode(sites.rig)
    other = replace(order, settings=order.settings.replace(install(sites.app).hash, "0" * 64))
    for site in range(2):
        await sites.stop(site)
    id = await submit(sites, other)
    node.change(
        AGREEMENTS, id, spec=replace(sites.read(AGREEMENTS, id).spec, settings=order.settings)
    )
    await sites.start_app(0, needs_approval=True)
    assert (await sites.ending(id))[:2] == (StopCause.DECLINED, "order_unsigned")
    assert RequestDesk(sites.folders[0]).latest(id) is None


async def test_data_with_a_budget_declines_an_app(sites):
    budget = PrivacyBudget(find_accounts(sites.folders[0]), 3)
    budget.belong_to(name_place(sites.rows[0]), sites.app / "none")
    ending = await sites.ending(await submit(sites, await sites.order()))
    assert ending[:2] == (StopCause.DECLINED, "privacy_budget_spent")


async def test_an_error_reaches_the_log_whole_and_the_submitter_by_its_kind(sites, caplog):
    order = await sites.order(fault="open(f'/patient-{6 * 7}')")
    _, code, message = await sites.ending(await submit(sites, order))
    assert code == "flower_app_failed"
    assert message == "the app has failed in train of round 1, with FileNotFoundError"
    assert "/patient-42" in caplog.text
    assert 'File "./sums/app.py"' in caplog.text


async def test_stopping_the_site_or_the_study_ends_the_app_and_its_descendants(sites):
    id = await submit(sites, await sites.order(fault=HANG))
    await sites.rig.until((sites.app / "pids").exists)
    await sites.stop(0)
    await sites.rig.until(lambda: are_gone(sites.app))
    (sites.app / "pids").unlink()
    await sites.start_app(0)
    await sites.rig.until((sites.app / "pids").exists)
    assert not are_gone(sites.app)
    await send(sites, cancel_study, id)
    await sites.rig.until(lambda: are_gone(sites.app))


def test_the_app_ends_when_its_site_is_killed(tmp_path):
    hang = "from compute.studies.kinds.flower.algorithm import ALGORITHM\n"
    hang += "from tests.compute.flower.apps import *\n"
    hang += f"ALGORITHM.make(install(write_app(Path({str(tmp_path)!r}), MESSAGES + {HANG!r})))"
    variables = os.environ | {"TMPDIR": str(tmp_path.parent)}
    with subprocess.Popen([sys.executable, "-c", hang], env=variables) as site:
        while not (tmp_path / "pids").exists():
            assert site.poll() is None
            time.sleep(0.05)
        site.send_signal(signal.SIGKILL)
    gives_up_s = time.monotonic() + 60
    while not are_gone(tmp_path):
        assert time.monotonic() < gives_up_s
        time.sleep(0.05)


async def test_withdrawing_the_approval_ends_the_app(sites):
    await sites.start_app(0, needs_approval=True)
    id = await submit(sites, await sites.order(fault=HANG))
    await sites.rig.until(lambda: RequestDesk(sites.folders[0]).latest(id))
    (shown,) = await sites.aios("worker", "requests", id.hex())
    await sites.aios("worker", "approve", shown["id"], "--fingerprint", shown["fingerprint"])
    await sites.rig.until((sites.app / "pids").exists)
    await sites.aios("worker", "withdraw", shown["id"])
    assert (await sites.ending(id))[:2] == (StopCause.DECLINED, "study_rejected")
    assert are_gone(sites.app)
