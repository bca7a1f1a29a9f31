"""Studies as users run them: through commands or Python, a chain, and real contributors."""

import asyncio
import json
import logging
import os
import re
import signal
import struct
import subprocess
import tempfile
from contextlib import chdir
from pathlib import Path
from types import SimpleNamespace

import httpx
import lmdb
import pandas as pd
import psutil
import pytest
import trio

from compute.contributor.log.listing import read_entries, summarize
from compute.contributor.log.store import SiteLog
from compute.contributor.studies.journal import read_study_key
from compute.export.model import load_model
from compute.sdk import studies
from compute.studies.protocol import OpenedStudy
from compute.studies.ring import add_vectors, pack_vector
from compute.studies.sealing import decipher
from compute.verify.study import read_study
from p2p_aios import study
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.sdk import Client
from testnet.ensemble.control import take_down
from testnet.ensemble.roster import AIOS
from testnet.faults import kept_down, kill
from testnet.folder.layout import layout_at, page_of, read_plan, variables
from testnet.trials import network as training
from testnet.trials.study import open_sites
from testnet.trials.study_network import LocalSites
from tests.compute.pretrained.tiny import write_image_model
from tests.disk import read_files
from tests.live.aios_here import AiosHere
from tests.live.manual import run, steps_of, text_of
from tests.releases.trained.stored import unpacked
from tests.releases.trained.tables import people, write_csv
from tests.studies.pictures import write_farms

pytestmark = pytest.mark.large

PAGE = "researchers/studies.md"
RARE_TEXT, RARE_NUMBER = "Zzyzx Springs", 9876.54321987


@pytest.fixture(scope="module")
def kept(tmp_path_factory):
    """`describe` of three files, whose network then stands for a real one."""
    folder, rows = tmp_path_factory.mktemp("studies"), [people(120, seed) for seed in range(3)]
    rows[1][7] |= {"town": RARE_TEXT, "credit": RARE_NUMBER}
    files = [write_csv(folder / f"{name}.csv", own) for name, own in zip("abc", rows, strict=True)]
    layout, own = layout_at(folder / "network"), folder / "submitter"
    places = "-o", own / "cohort", "--save-key", folder / "cohort.key", "--keep", layout.root
    home = {"AIOS_HOME": str(own / "home")}
    command = "study", "describe", *files, "--by", "approved", "--min-cell", 4, *places, "--json"
    status, printed, errors = AiosHere(home).run(*command)
    assert status == 0, printed + errors
    try:
        (own / "printed").write_text(printed + errors)
        events = {event["event"]: event for event in map(json.loads, printed.splitlines())}
        yield SimpleNamespace(
            folder=folder,
            own=own,
            layout=layout,
            pooled=pd.concat(map(pd.read_csv, files)),
            result=events["result"],
            node=events["kept"]["rpc"],
            sites=events["kept"]["sites"],
            flags=[f"--site={site}" for site in events["kept"]["sites"]],
            aios=AiosHere(home | variables(layout, read_plan(layout))),
        )
    finally:
        trio.run(take_down, layout)


@pytest.fixture
def scratch(tmp_path, monkeypatch):
    """The temporary folder. No process of a network in it may outlast the test."""
    (folder := tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    yield folder
    lines = (process.info["cmdline"] for process in psutil.process_iter(["cmdline"]))
    assert [line for line in lines if str(folder) in str(line)] == []


def error_of(aios, *words):
    status, printed, _ = aios.run("--json", "study", *words)
    assert status == 1, printed
    return json.loads(printed.splitlines()[-1])["error"]


def interrupt(words, at, number=signal.SIGINT, **environment):
    """Press Ctrl-C when the command has said `at`. Returns all that it prints."""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen([*AIOS, "study", *words], env=os.environ | environment, **pipes) as child:
        printed = ""
        while at not in printed and (line := child.stdout.readline()):
            printed += line
        child.send_signal(number)
        printed += child.stdout.read()
    assert child.returncode == (130 if number == signal.SIGINT else -number), printed
    return printed


def test_files_are_sites_with_the_rules_of_the_command(kept):
    agreement = read_study(kept.own / "cohort").agreement
    assert [site.name for site in agreement.spec.sites] == ["a", "b", "c"]
    assert {json.loads(join.rules)["cell_min"] for join in agreement.joins} == {4}
    age = next(row for row in kept.result["tables"]["summary"] if row["column"] == "age")
    assert age["mean"] == pytest.approx(kept.pooled.age.mean(), rel=1e-12)
    assert "consent to all kinds" in (kept.own / "printed").read_text()
    assert (kept.folder / "cohort.key").stat().st_mode & 0o077 == 0
    assert study.verify(kept.own / "cohort", key_file=kept.folder / "cohort.key").steps > 3


def forms_of_totals(folder: Path, key: bytes) -> tuple[set[bytes], bytes]:
    """How each total could be written, and the sums of the decrypted messages.

    Small numbers occur anywhere, so they are searched as parts of their vectors.
    """
    proven, forms, sums = read_study(folder), set(), b""
    opened = OpenedStudy(proven.chain_id, proven.record.id, proven.agreement, key)
    for step in proven.steps[1:]:
        messages = [(folder / "steps" / format_cid(cid)).read_bytes() for cid in step.messages]
        layout, size = opened.course.question.layout, opened.course.vector_bytes
        vectors = [decipher(opened.message_key(site), data) for site, data in enumerate(messages)]
        sums += add_vectors(size, [(vector, True) for vector in vectors])
        total = opened.absorb(messages)
        packed = pack_vector(layout, total)
        assert sums.endswith(packed)
        if any(total):
            forms |= {packed, packed.hex().encode(), str(total).encode()}
            forms.add(str(total).replace(" ", "").encode())
        for value in map(abs, total):
            data = value.to_bytes(value.bit_length() // 8 + 1, "little").strip(b"\0")
            if len(set(data)) >= 7:
                forms |= {data, str(value).encode()}
    return forms, sums


def find_forms(forms: set[bytes], folder: Path) -> list[tuple[Path, bytes]]:
    """A database has small binary numbers of its own, so vectors of such prove nothing there."""
    distinctive = {form for form in forms if 0 not in form or len(set(form)) >= 7}
    found = []
    for file, content in read_files(folder).items():
        sought = distinctive if file.suffix.startswith((".mdb", ".sqlite")) else forms
        found += [(file, form) for form in sought if form in content]
    return found


def check_nothing_has_left_the_sites(kept, result: Path):
    id = read_study(result).record.id
    site = next(kept.layout.root.rglob(f"studies/keys/{id.hex()}")).parents[2]
    totals, sums = forms_of_totals(result, read_study_key(site, id))
    written = [RARE_TEXT.encode(), str(RARE_NUMBER)[:10].encode()]
    rare = {*written, written[0].lower(), *(struct.pack(f"{o}d", RARE_NUMBER) for o in "<>")}
    folders = kept.layout.node("node-0"), kept.layout.logs, kept.own
    node, logs, own = (b"".join(read_files(folder).values()) for folder in folders)
    # The same search finds what is there.
    assert all(form in (kept.folder / "b.csv").read_bytes() for form in written)
    assert sum(form in sums for form in totals) > 2
    assert all(file.read_bytes() in node for file in (result / "steps").iterdir())
    assert id.hex().encode() in logs
    assert "São Paulo".encode() in own
    for folder in (*folders, result):
        assert find_forms(totals | rare, folder) == []
    # A site logs the refusal that it sends to the submitter, which may name the common levels.
    assert "São Paulo".encode() not in node + re.sub(rb": refused, because of .*", b"", logs)


def test_the_search_finds_totals_but_not_the_header_of_a_database(tmp_path):
    small, large = pack_vector(((3, 16),), [3, 3, 0]), pack_vector(((1, 88),), [20378032122471273])
    database, message = tmp_path / "data.mdb", tmp_path / "message"
    with lmdb.open(str(tmp_path), map_size=1 << 30) as store, store.begin(write=True) as writing:
        while (tree := writing.stat(store.open_db()))["depth"] < 3:  # with 3 branch pages
            writing.put(b"%400d" % tree["entries"], large)
    assert small in database.read_bytes()
    message.write_bytes(small)
    assert set(find_forms({small, large}, tmp_path)) == {(database, large), (message, small)}


def test_neither_a_rare_value_nor_a_total_leaves_the_sites(kept):
    """The tests of `survival` and `score` search likewise."""
    check_nothing_has_left_the_sites(kept, kept.own / "cohort")
    asked = "regress", *kept.flags, "--formula"
    assert RARE_TEXT not in str(error_of(kept.aios, *asked, "credit ~ C(town)"))
    kept.aios("study", *asked, "credit ~ age", "-o", kept.own / "slope")
    check_nothing_has_left_the_sites(kept, kept.own / "slope")


def test_a_submitter_leaves_and_collects_the_result_with_only_its_key(kept, tmp_path):
    asked = "--time", "age", "--event", "approved", "--by", "sex", "--adjust", "credit"
    with kept_down(kept.layout, "worker-2"):
        printed = interrupt(["survival", *kept.flags, *asked], "joining", **kept.aios.variables)
        id = re.search(r"`aios study follow (\w+) -o study`", printed)[1]
        assert re.search(
            r"waiting for .*'c'.*aios worker approve", kept.aios.run("study", "show", id)[1]
        )
        assert re.search(rf"{id}\w+ +survival +joining", kept.aios.run("study", "list")[1])
    elsewhere = AiosHere(kept.aios.variables | {"AIOS_HOME": str(tmp_path / "home")})
    stranger = "--key", kept.layout.wallet("bob"), "-o", tmp_path / "out"
    assert error_of(elsewhere, "follow", id, *stranger)["code"] == "study_unreadable"
    result = elsewhere("study", "follow", id, "-o", tmp_path / "out")
    assert result["facts"]["rows"] == 360
    assert len(result["tables"]["coefficients"]) == 2
    assert elsewhere("verify", "study", tmp_path / "out")["verified"]
    check_nothing_has_left_the_sites(kept, tmp_path / "out")


def test_a_model_reaches_the_sites_and_is_scored(kept, tmp_path):
    with unpacked("a583132", tmp_path, "models"):
        kept.aios("node", "checkpoint", "-o", "trusted")
        asked = "--model", "models/open", "--group", "sex", "--checkpoint", "trusted"
        tables = kept.aios("study", "score", *kept.flags, *asked, "-o", "validation")["tables"]
        check_nothing_has_left_the_sites(kept, Path("validation"))
        is_right = load_model("models/open").predict(kept.pooled) == kept.pooled.approved
    metrics = {row["metric"]: row["estimate"] for row in tables["metrics"]}
    assert metrics["accuracy"] == pytest.approx(is_right.mean())


def test_python_asks_real_sites_for_a_cohort(kept):
    sites = dict(site.split("=") for site in kept.sites)
    access = {"sites": sites, "node": kept.node, "key": kept.layout.wallet("alice")}
    result = study.regress(formula="credit ~ age", where="age >= 40", budget=0.5, **access)
    rows = kept.pooled.query("age >= 40")
    slope = result.coefficients.set_index("term").estimate["age"]
    assert slope == pytest.approx(rows.credit.cov(rows.age) / rows.age.var(), rel=1e-9)
    assert (result.facts["rows"], result.folder) == (len(rows), None)


def test_without_consent_to_trees_python_gets_the_linear_model(kept):
    scorer = pytest.importorskip("sklearn.metrics").get_scorer("roc_auc")
    access = {"sites": kept.sites, "node": kept.node, "key": kept.layout.wallet("alice")}
    with pytest.warns(UserWarning, match="Trees were skipped.*--allow-trees"):
        model = study.train(label="approved", columns=["age", "income"], **access)
    assert (model.result.facts["model"], list(model.classes_)) == ("linear", ["no", "yes"])
    held = model.result.metrics.set_index("metric").estimate["auc"]
    assert 0.85 < held == pytest.approx(scorer(model, kept.pooled, kept.pooled.approved), abs=0.02)


async def test_under_an_epsilon_the_comparisons_stay_out_of_the_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    schema = {"approved": ["no", "yes"], "income": {"min": 0, "max": 90}}
    order = studies.order_study(
        "train-private", label="approved", epsilon=2, schema=schema, rounds=3
    )
    sites = LocalSites({name: people(120, seed) for seed, name in enumerate("abc")})
    async with open_sites(sites, [order]) as network:
        saved = await network.run(order, tmp_path / "model")
        entries = [*read_entries(SiteLog(network.layout.worker("worker-0")), saved.id.hex())]
    assert not (tmp_path / "home" / "privacy").exists(), "a trial costs none of the user's budget"
    assert {row["site"] for row in saved.result.tables["at_home"].records()} == {"a", "b", "c"}
    assert "alone" not in (saved.folder / "result.json").read_text()
    assert 1.99 < float(summarize(entries)[saved.id.hex()][-1].split()[0]) <= 2


def test_a_study_without_a_result_says_why(kept):
    asked = "describe", *kept.flags, "--columns", "age,sex"
    stopped = error_of(kept.aios, *asked, "--where", "age > 200")
    assert stopped["code"] == "cohort_too_small"
    assert stopped["reported_by"] in "abc"
    assert not re.search(r"has stopped|\[all sites", stopped["message"])
    expired = error_of(kept.aios, *asked, "--deadline", "0.001s")
    assert expired["code"] == "study_expired"
    assert re.search("waiting for '[abc]'", expired["message"])
    with kept_down(kept.layout, "worker-2"):
        id = kept.aios("study", *asked, "--detach")["study"]
        shown = kept.aios.run("study", "show", id[:12])[1]
        assert re.search(r"(?s)columns read +age, sex\n.*in about \d+ (days|hours)", shown)
        cancelled = kept.aios("study", "cancel", id[:12])
        assert (cancelled["study"], cancelled["state"]) == (id, "cancelled")
    assert error_of(kept.aios, "follow", id)["code"] == "study_cancelled"
    assert error_of(kept.aios, "show", "0" * 40)["code"] == "unknown_study"


async def test_following_outlasts_the_node(kept):
    key, hold = load_keystore(kept.layout.wallet("alice"), None), kept.layout.hold("node-0")
    order, events = studies.order_study("regress", formula="credit ~ age"), []

    def tell(news):
        if not events:
            hold.touch()
            kill(kept.layout, "node-0")
        elif news.event == "note":
            hold.unlink(missing_ok=True)
        events.append(news.event)

    async with Client(kept.node) as client:
        id = await studies.submit_study(client, key, order, studies.parse_sites(kept.sites))
        view = await studies.follow_study(client, id, key, tell)
    assert all(view.record.signatures)
    assert "note" in events


async def test_a_program_cancels_its_study(kept):
    key, sites = load_keystore(kept.layout.wallet("alice"), None), studies.parse_sites(kept.sites)
    async with Client(kept.node) as client:
        with kept_down(kept.layout, "worker-0"):
            id = await studies.submit_study(client, key, studies.order_study("describe"), sites)
            await studies.cancel_study(client, key, id)
        assert (await studies.fetch_study(client, id)).record.locked == 0


def test_a_reader_gets_the_pooled_answer_under_an_event_loop(tmp_path, scratch):
    models = pytest.importorskip("statsmodels.formula.api")
    run(tmp_path, steps_of(PAGE)[0].commands)
    names = {}

    async def notebook():
        exec(re.search(r"```python\n(.*?)```", text_of(PAGE), re.S)[1], names)

    with chdir(tmp_path):
        asyncio.run(notebook())
    result, pooled = names["result"], pd.concat(names["tables"].values())
    expected = models.logit("ill ~ arm + age + sex", pooled).fit(tol=1e-12).params
    estimates = result.coefficients.set_index("term").estimate
    assert estimates.to_dict() == pytest.approx(expected.to_dict(), rel=1e-8)
    assert "std_error" in repr(result)
    assert not hasattr(result, "curves")
    assert list(scratch.iterdir()) == []


@pytest.mark.usefixtures("scratch")
def test_folders_of_images_become_a_model_that_predicts(tmp_path):
    farms, base = write_farms(tmp_path / "farms", 12), write_image_model(tmp_path / "base")
    (farms[0] / "blue" / "torn.jpg").write_bytes(b"\xff\xd8\xff")
    (farms[0] / "notes.txt").write_text("no image")
    aios, model = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), tmp_path / "leaves"
    assert "--base" in error_of(aios, "train", *farms, "--label", "label")["message"]
    status, printed, errors = aios.run("study", "train", *farms, "--base", base, "-o", model)
    assert status == 0, printed + errors
    for said in ("torn.jpg is left out", "notes.txt", "embedded 12 of 13", "1 damaged", "photos/"):
        assert said in printed + errors
    assert aios.run("model", "predict", model, farms[2], "-o", tmp_path / "said.csv")[0] == 0
    assert [*pd.read_csv(tmp_path / "said.csv")][:2] == ["file", "prediction"]
    assert aios.run("verify", "model", model)[0] == 0


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_nothing_stays_after_an_interrupt(tmp_path, scratch, number):
    files = [write_csv(tmp_path / f"{seed}.csv", people(60, seed)) for seed in range(2)]
    words = "train", *files, "--label", "approved", "-o", tmp_path / "out"
    # The output ends only when the process that removes the folder of a killed one has ended.
    assert "Traceback" not in interrupt(words, "are ready in this process", number)
    assert list(scratch.iterdir()) == []
    assert not (tmp_path / "out").exists()


async def test_both_forms_agree_and_a_site_that_dies_is_an_error(
    tmp_path, scratch, monkeypatch, caplog
):
    monkeypatch.setattr(training, "RESTARTS_MAX", 0)
    caplog.set_level(logging.INFO)
    tables = [people(30, seed) for seed in range(4)]
    order = studies.order_study("regress", formula="credit ~ age")
    async with open_sites(LocalSites(tables), [order]) as network:
        assert not network.layout.state_file.exists()
        async with httpx.AsyncClient(trust_env=False) as browser:
            assert "<html" in (await browser.get(page_of(network.plan))).text
        here = await network.run(order, tmp_path / "here")
    assert here.result.facts["rows"] == 120
    assert {record.name for record in caplog.records} <= {"httpx"}

    async def lose_a_site():
        async with open_sites(LocalSites(tables, has_processes=True)) as network:
            apart = await network.run(order, tmp_path / "apart")
            assert apart.result.tables == here.result.tables
            (network.layout.worker("worker-1") / "key.pem").unlink()
            kill(network.layout, "worker-1")
            await network.run(order, tmp_path / "second")

    with pytest.raises(Unavailable, match="testnet_failed: worker-1 has ended"):
        await lose_a_site()
    assert {file.suffix for file in scratch.rglob("*") if file.is_file()} == {".log"}
