"""The folder of a study, after its chain is gone: its proofs show each change."""

import json
import shutil
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pandas as pd
import pytest
import trio

from compute.sdk import study_folder
from compute.sdk.studies import describe_progress, fetch_study, order_study, submit_study
from compute.sdk.study_folder import save_study
from compute.studies import evidence
from compute.studies.algorithm import LARGE_VECTOR_BYTES_MAX, VECTOR_BYTES_MAX
from compute.studies.kinds.regress import report
from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.registry import read_asked
from compute.studies.reports.blocks import LinePlot, PlotLine
from compute.studies.reports.plots import draw_lines
from compute.studies.rounds.start import SpellStart
from compute.studies.rows import RowNeeds
from compute.verify.study import prove_study_again, read_study, read_study_key, verify_study
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.types.studies import SignResult, StudyKind, StudyStatus
from p2p_aios.units import AIOS
from tests.ledger.studies.sites import OFFER
from tests.node.pruning import prune_all
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, PEER, WORKER, make_blocks
from tests.studies.local import begin
from tests.studies.test_protocol import SALT, advance, agree, members_of, request

pytestmark = pytest.mark.xdist_group("study_folder")
SITES = (BOB, PEER, WORKER)


async def conduct(solo, client, folder, *, lies=False):
    """Returns the study's key. lies: all sites sign a result that their totals do not give."""
    chain, spec = (await client.chain())[0], request(ALICE, SITES)
    (study,) = await solo.act((ALICE, spec))
    agreement = agree(spec, chain, study, SITES)
    await solo.act(*zip(SITES, actions := agreement.joins, strict=True))
    members = members_of(agreement, chain, study, SITES)
    while not isinstance(actions[0], SignResult):
        for member in members if lies else ():
            if member.opened and member.opened.course.result:
                member.opened.course.result.facts["rows"] += 1
        actions, messages = advance(members)
        for message in messages:
            solo.blobs.put(message)
        await solo.act(*zip(SITES, actions, strict=True))
    with pytest.raises(Invalid, match="study_unreadable"):
        await save_study(client, study, BOB, folder)
    await save_study(client, study, ALICE, folder)
    with pytest.raises(Invalid, match="study_folder_taken"):
        await save_study(client, study, ALICE, folder)
    return members[0].opened.key


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    root = tmp_path_factory.mktemp("studies")

    async def run():
        async with serving() as served, Client(served.url) as client:
            solo = served.backend
            offer = replace(OFFER, kinds=(ALGORITHM.kind,), submitters=(ALICE.address,))
            await solo.act(*((ALICE, Transfer(site.address, AIOS)) for site in SITES))
            await solo.act(*((site, offer) for site in SITES))
            return {
                "root": root,
                "key": await conduct(solo, client, root / "true"),
                "other_key": await conduct(solo, client, root / "false", lies=True),
                "checkpoint": await client.checkpoint(),
            }

    return trio.run(run)


@pytest.fixture
def folder(saved, tmp_path):
    return shutil.copytree(saved["root"] / "true", tmp_path / "odds")


def test_it_says_what_it_has_checked(saved, folder):
    (folder / "better.csv").write_text("term\n")
    plain = verify_study(folder)
    assert (plain.differences, plain.trusts, plain.steps) == ((), "genesis", 0)
    assert [site.address for site in plain.sites] == [site.address for site in SITES]
    assert all(word in " ".join(plain.unchecked) for word in ("better.csv", "--key-file"))
    assert all(word in str(plain.checked) for word in ("coefficients.csv", "report.html"))
    assert not any(word in str(plain.checked) for word in ("better.csv", "steps", "0.13.0"))
    assert "kept their rows" not in (folder / "report.html").read_text()
    whole = verify_study(folder, saved["checkpoint"], key=saved["key"])
    assert (whole.differences, whole.trusts) == ((), "checkpoint")
    assert whole.steps == len(read_study(folder).steps) - 1 > 2
    assert verify_study(folder, replace(saved["checkpoint"], chain_id=SALT)).differences


async def test_it_is_verified_and_proven_again_after_its_blocks_are_pruned(tmp_path):
    async with serving() as served, Client(served.url) as client:
        solo, folder = served.backend, tmp_path / "odds"
        offer = replace(OFFER, kinds=(ALGORITHM.kind,), submitters=(ALICE.address,))
        await solo.act(*((ALICE, Transfer(site.address, AIOS)) for site in SITES))
        await solo.act(*((site, offer) for site in SITES))
        key = await conduct(solo, client, folder)
        await prune_all(solo)
        trusted = replace(await client.checkpoint(), is_lasting=True)  # The chain's clock is old.
        saved = read_study(folder)
        async with Client(served.url, checked=trusted) as light:
            proofs = await prove_study_again(light, saved.record.id)
    assert evidence.check_study(proofs, saved.record.id).steps == saved.steps
    assert verify_study(folder, trusted, key=key).differences == ()


def test_a_fault_of_this_program_is_not_blamed_on_the_sites(folder, monkeypatch):
    monkeypatch.setattr(report, "present", lambda _settings, _result: int("a secret"))
    (said,) = verify_study(folder).differences
    assert f"ValueError in {__name__}, line" in said
    assert "sites" not in said
    assert "secret" not in said


def test_only_an_algorithm_that_says_so_sends_more_than_four_mebibytes():
    def conduct(*_):
        yield SpellStart(VECTOR_BYTES_MAX)

    toy = replace(ALGORITHM, needs=lambda _: RowNeeds((), app="any"), conduct=conduct, checks=None)
    settings = ALGORITHM.make("y ~ x")
    with pytest.raises(Invalid, match="more than 4 MiB"):
        begin(toy, settings, 2)
    large = begin(replace(toy, vector_bytes_max=LARGE_VECTOR_BYTES_MAX), settings, 2)
    assert large.vector_bytes > VECTOR_BYTES_MAX


@pytest.mark.parametrize("steps", [1, 2])
async def test_large_steps_are_found_by_their_sizes(steps):
    sizes = AsyncMock(return_value=study_folder.STEPS_BYTES_MAX // 2)
    spec = SimpleNamespace(message_bytes_max=LARGE_VECTOR_BYTES_MAX)
    listed = [SimpleNamespace(messages=(b"a", b"b"))] * (1 + steps)
    proven = SimpleNamespace(agreement=SimpleNamespace(spec=spec), steps=listed)
    client = SimpleNamespace(blobs=SimpleNamespace(size=sizes))
    assert await study_folder._has_large_steps(client, proven) == (steps == 2)


async def test_an_outdated_site_is_named_before_anything_is_paid():
    kinds, columns = tuple(StudyKind("describe", n) for n in range(1, 6)), ["x"]
    offer = replace(OFFER, kinds=kinds, submitters=(ALICE.address,))
    order, named = order_study("describe", columns=columns), request(ALICE, SITES).sites
    columns.append("for the next study")
    async with serving() as served, Client(served.url) as client, trio.open_nursery() as nursery:

        def tell(news):
            if news.event == "submitted":
                nursery.start_soon(make_blocks, served.backend, 1)

        await served.backend.act(*((ALICE, Transfer(site.address, AIOS)) for site in SITES))
        await served.backend.act(*((site, offer) for site in SITES))
        id = await submit_study(client, ALICE, order, named, tell=tell)
        spec = (await fetch_study(client, id)).agreement.spec
        assert (spec.kind, read_asked(spec).columns) == (kinds[4], ("x",))
        await served.backend.act((BOB, replace(offer, kinds=kinds[:4])))
        why = f"version 5 of describe, so the site '{named[0].name}' must install AIOS"
        with pytest.raises(Invalid, match=f"study_not_offered: the study needs {why}"):
            await submit_study(client, ALICE, order, named)
        assert not served.backend.waiting


@pytest.mark.parametrize(
    ("step", "text"), [(2, "3 of usually up to 20"), (20, "21 (more than usual)")]
)
def test_progress_says_how_many_steps_to_expect(folder, step, text):
    proven = read_study(folder)
    record = replace(proven.record, status=StudyStatus.RUNNING, step=step)
    view = SimpleNamespace(record=record, agreement=proven.agreement)
    assert describe_progress(view, is_late=False).text == f"step {text}"


def test_a_change_or_loss_of_any_file_is_a_difference(saved, folder):
    paths = [path for path in folder.iterdir() if path.is_file() and path.name != "study.json"]
    assert {"report.html", "coefficients.csv"} < {path.name for path in paths}
    for path in (*paths, next((folder / "steps").iterdir())):
        key, data = saved["key"] if path.parent != folder else None, path.read_bytes()
        path.write_bytes(data[:-9] + bytes([data[-9] ^ 1]) + data[-8:])
        assert verify_study(folder, key=key).differences, path
        path.unlink()
        assert "missing" in verify_study(folder, key=key).differences[0]
        path.write_bytes(data)
    manifest = json.loads((folder / "study.json").read_text())
    for name in ("chain", "study", "salt"):
        (folder / "study.json").write_text(json.dumps(manifest | {name: SALT.hex()}))
        assert verify_study(folder).differences
    (folder / "study.json").write_text(json.dumps(manifest | {"version": 2}))
    with pytest.raises(Invalid, match="study_folder_too_new"):
        verify_study(folder)


def test_only_the_key_shows_that_all_sites_have_signed_a_wrong_result(saved):
    folder = saved["root"] / "false"
    assert not verify_study(folder).differences
    assert (
        "not follow from the totals" in verify_study(folder, key=saved["other_key"]).differences[0]
    )
    assert verify_study(folder, key=saved["key"]).differences == ("this is not the study's key",)


def test_a_wrong_key_does_not_hide_a_changed_table(saved, folder):
    (folder / "coefficients.csv").write_text("term\n")
    outcome = verify_study(folder, key=saved["other_key"])
    assert ["coefficients.csv" in text for text in outcome.differences] == [True, False]
    assert "has ended the check" in outcome.unchecked[-1]


def test_validators_cannot_forge_a_result(folder, monkeypatch):
    proven = read_study(folder)
    proven.block.state.put(STUDIES, proven.record.id, replace(proven.record, commitment=SALT))
    monkeypatch.setattr(evidence, "check_records", lambda _: proven.block)
    assert "has not signed" in verify_study(folder).differences[0]


def test_text_of_the_sites_stays_text(folder):
    page = (folder / "report.html").read_text()
    assert "&lt;script&gt;" in page
    assert "<svg" in page
    assert not any(text in page for text in ("<script", "\u202e", "://"))
    table = pd.read_csv(folder / "coefficients.csv")
    assert ",".join(table) == "term,estimate,std_error,conf_low,conf_high,p_value"
    assert table["conf_low"].min() < 0


def test_a_key_is_read_as_editors_save_it_and_never_repeated(tmp_path):
    (tmp_path / "key").write_text(f"\ufeff{SALT.hex().upper()}\r\n")
    assert read_study_key(tmp_path / "key") == SALT
    with pytest.raises(Invalid, match="study_key_malformed") as refusal:
        read_study_key(type(tmp_path)(SALT.hex()))
    assert SALT.hex() not in refusal.value.message
    with pytest.raises(Invalid, match=r"there is no file .*s\.key"):
        read_study_key(tmp_path / "s.key")


def test_a_constant_line_has_a_scale_and_rounds_are_whole():
    drawn = draw_lines(LinePlot("t", "x", "y", [PlotLine("", [(1, 0.8), (2, 0.8)])], False, True))
    assert ">0.75<" in drawn
    assert ">1.2<" not in drawn
