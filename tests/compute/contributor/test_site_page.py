"""The site's page, as its owner and as others see it."""

from contextlib import suppress
from dataclasses import replace

import httpx
import pytest
import trio
import typer

from compute.contributor.approval.desk import RequestDesk
from compute.contributor.approval.fingerprints import fingerprint_of_key
from compute.contributor.approval.parties import fingerprint_of
from compute.contributor.approval.request import RequestParty, SiteRequest, UsedData
from compute.contributor.data.origin import DataOrigin, TableUse
from compute.contributor.enrolment import LINK, find_link
from compute.contributor.log.page import serve_page
from compute.contributor.log.store import SiteLog
from p2p_aios.cli.worker.commands import app
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import AnswerStep
from p2p_aios.units import ZERO_HASH
from tests.explorer.visiting import browsing, needs_chromium

NAMES = ("East Clinic", "North Clinic", "<i>University</i>")
EAST, NORTH, ASKER = (RequestParty(bytes([n]) * 20, name) for n, name in enumerate(NAMES))
DATA = UsedData("patients", b"v" * 32, ("age", "<i>sex"), 3000)
ASKED = (b"w" * 32, "describe", ASKER, '"><i>Cohort</i>', (EAST, NORTH), DATA)
REQUEST = SiteRequest(ZERO_HASH, EAST.address, *ASKED, "Means", "Sums", "The sites", True, None)


@pytest.fixture
async def link(tmp_path, nursery, monkeypatch):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    RequestDesk(tmp_path).consider(REQUEST)
    nursery.start_soon(
        serve_page, tmp_path, [DataOrigin(tmp_path / "patients.csv", TableUse(), "")], 0
    )
    while True:
        with suppress(Invalid):
            return find_link(tmp_path)
        await trio.sleep(0.01)


async def test_only_its_owner_decides_and_only_on_what_was_shown(tmp_path, link):
    desk, form = RequestDesk(tmp_path), {"digest": REQUEST.digest.hex(), "decision": "reject"}
    async with httpx.AsyncClient(trust_env=False) as http:
        assert (await http.post(link.rsplit("/", 2)[0], data=form)).is_client_error
        for headers in ({"origin": "https://other.example"}, {"host": "other.example"}):
            assert (await http.post(link, data=form, headers=headers)).is_client_error
        for change in ({"digest": REQUEST.work.hex()}, {"decision": "approve"}, {"digest": "é"}):
            assert (await http.post(link, data=form | change)).is_client_error
        desk.consider(changed := replace(REQUEST, data=replace(DATA, rows=1)))
        assert (await http.post(link, data=form)).is_client_error
        assert desk.latest(REQUEST.work).status == "waiting"
        answer = await http.post(link, data=form | {"digest": changed.digest.hex()})
    assert "default-src 'none'" in answer.headers["content-security-policy"]
    assert desk.latest(REQUEST.work).status == "rejected"
    assert not (tmp_path / LINK).stat().st_mode & 0o077


@pytest.mark.parametrize(("typed", "is_confirmed"), [("", False), (ASKER, True), (NORTH, None)])
async def test_the_submitters_fingerprint_is_optional_but_must_be_right(
    tmp_path, link, typed, is_confirmed
):
    form = {"digest": REQUEST.digest.hex(), "decision": "approve"}
    form["fingerprint"] = fingerprint_of(ZERO_HASH, REQUEST.sites)
    form["submitter"] = typed and fingerprint_of_key(typed.address)
    async with httpx.AsyncClient(trust_env=False) as http:
        assert 'name="submitter"' in (await http.get(link)).text
        await http.post(link, data=form)
    desk = RequestDesk(tmp_path)
    assert desk.may_release(REQUEST.work) is (is_confirmed is not None)
    assert desk.known().is_confirmed(REQUEST) is bool(is_confirmed)


def test_the_link_of_an_ended_contributor_is_not_given(tmp_path):
    (tmp_path / LINK).write_text("old")
    with pytest.raises(Invalid, match="site_page_off"):
        find_link(tmp_path)


@pytest.mark.parametrize(("line", "port"), [("--page", 0), ("--page --json", 0), ("--page 9", 9)])
def test_the_port_is_optional(line, port):
    join = typer.main.get_command(app).commands["join"]
    assert join.make_context("join", ["--data", "a.csv", *line.split()]).params["page"] == port


@needs_chromium
async def test_an_officer_approves_reads_the_log_and_withdraws(tmp_path, link):
    async def click(selector, then):
        await browser.run(f"document.querySelector({selector!r}).click()")
        await browser.until(f"document.body?.innerText.includes({then!r})")
        assert not await browser.run("document.querySelectorAll('i').length")

    async with browsing(tmp_path / "browser") as browser:
        await browser.send("Page.navigate", url=link)
        await browser.until("document.querySelector('[value=reject]')")
        fingerprint = fingerprint_of(ZERO_HASH, REQUEST.sites)
        await browser.run(f"document.forms[0].fingerprint.value = {fingerprint!r}")
        await click("[value=approve]", "Withdraw consent")
        log = SiteLog(tmp_path, EAST.address)
        log.note_data(REQUEST.work, None, DATA)
        log.record_action(AnswerStep(REQUEST.work, 1, ZERO_HASH, cid_of(b"sums")), b"sums")
        await click("[href=log]", "no ε holds")
        await click("td a", REQUEST.digest.hex())
        async with httpx.AsyncClient(trust_env=False) as http:
            file = await http.get(await browser.run("document.querySelector('[download]').href"))
        assert "masked answer" in file.text
        await click("[href=budget]", "none recorded")
        await click("nav a", "Withdraw consent")
        await click("[value=withdraw]", "withdrawn")
        assert not browser.complaints
