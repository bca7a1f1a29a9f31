"""Three sites with the commands of the manual, each at another one of four validators."""

import os
import shutil
import signal
import subprocess
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
import trio

from compute.sdk.studies import fetch_study, follow_study, order_study, submit_study
from compute.sdk.study_folder import save_study
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.queries import ListStudySteps, list_steps
from p2p_aios.params import PRESETS
from p2p_aios.system.children import PYTHON
from p2p_aios.types.studies import StudySite
from p2p_aios.units import AIOS, Amount
from testnet.faults import kept_down
from testnet.folder.creation import Wish
from tests.compute.contributor.test_study_site import rows_of
from tests.ledger.studies.sites import OFFER
from tests.live.aios_here import AiosHere
from tests.live.standing_testnet import QUICK_BLOCKS, standing_testnet
from tests.studies.local import frame_of

pytestmark = pytest.mark.slow

ANALYST, STRANGER, *KEYS = (generate_key() for _ in range(5))
SITES = [StudySite(key.address, f"site-{site}") for site, key in enumerate(KEYS)]
ORDER = order_study("regress", formula="y ~ x")
TREES = "--allow-study=regress,train", "--allow-trees"
TREES_STEP = 12
"""The sites have begun to grow trees."""


class SiteProcess:
    def __init__(self, root, place, nodes, rows=None, allowing=TREES):
        self.home, self.address = root / f"site-{place}", KEYS[place].address
        self.aios = AiosHere({"AIOS_HOME": str(self.home)})
        save_keystore(self.home / "keys" / "default.pem", KEYS[place], None)
        (rows_of(place) if rows is None else rows).to_csv(self.home / "rows.csv", index=False)
        self.words = [
            *("join", "--data", self.home / "rows.csv", *allowing),
            *("--allow-submitter", format_address(ANALYST.address)),
            *(f"--partner={format_address(key.address)}" for key in KEYS),
            *(f"--rpc={node.url}" for node in (nodes[place + 1], nodes[0])),
        ]
        self.start()

    def start(self):
        plain = {name: value for name, value in os.environ.items() if not name.startswith("AIOS_")}
        with (self.home / "output").open("w") as output:
            command = [*PYTHON, "-m", "p2p_aios.cli.worker.commands", *self.words, "--json"]
            self.process = subprocess.Popen(command, env=plain | self.aios.variables, stdout=output)

    def kill(self):
        self.process.kill()
        self.process.wait()


@pytest.fixture
def testnet(tmp_path):
    funds = tuple((key.address, Amount(50 * AIOS)) for key in (ANALYST, STRANGER, *KEYS))
    params = replace(PRESETS["fast"], block_interval_ms=QUICK_BLOCKS)
    wish = Wish(nodes=4, workers=0, has_ray=False, funds=funds, params=params)
    with standing_testnet(tmp_path / "net", wish) as standing:
        yield standing


@pytest.fixture
def sites(testnet, tmp_path):
    started = [SiteProcess(tmp_path, place, testnet.plan.nodes) for place in range(3)]
    yield started
    for site in started:
        site.kill()


async def until(condition):
    with trio.fail_after(300):
        while not (found := await trio.to_thread.run_sync(condition)):
            await trio.sleep(0.1)
    return found


async def hold(client, id, held, freed=None):
    """Let the study go on until it waits only for this site."""
    held.process.send_signal(signal.SIGSTOP)
    if freed is not None:
        freed.process.send_signal(signal.SIGCONT)
    await until(lambda: trio.from_thread.run(fetch_study, client, id).awaited == (held.address,))


async def reach_first_sum(client, id, sites):
    """The last site is held before it joins, and afterwards in step 1."""
    await hold(client, id, sites[2])
    await hold(client, id, sites[1], sites[2])
    await hold(client, id, sites[2], sites[1])


async def expect_end(client, id, code):
    with pytest.raises(Invalid, match=code):
        await follow_study(client, id, ANALYST)


async def refuse_strangers_and_pairs(client):
    with pytest.raises(Invalid, match="study_not_offered"):
        await submit_study(client, STRANGER, ORDER, SITES)
    offer = replace(OFFER, kinds=(ORDER.kind,), submitters=(ANALYST.address,))
    await client.send_and_wait(STRANGER, offer)
    for named, code in (
        ([*SITES, StudySite(STRANGER.address, "stranger")], "unknown_partner"),
        (SITES[:2], "two_sites_not_allowed"),
    ):
        await expect_end(client, await submit_study(client, ANALYST, ORDER, named), code)


async def set_back(client, sites):
    sites[2].process.send_signal(signal.SIGSTOP)
    id, folder = await submit_study(client, ANALYST, ORDER, SITES), sites[0].home / "workers"
    await reach_first_sum(client, id, sites)
    backup = shutil.copytree(next(folder.glob("*/studies/open")) / id.hex(), folder / "backup")
    await hold(client, id, sites[1], sites[2])
    sites[0].kill()
    shutil.rmtree(journal := next(folder.glob("*/studies/open")) / id.hex())
    backup.rename(journal)
    sites[0].start()
    await expect_end(client, id, "study_state_lost")
    sites[1].process.send_signal(signal.SIGCONT)


async def expire_then_approve(client, sites):
    """The approved study is held in step 1."""
    nearly = order_study("regress", "x > 0", formula="y ~ x")
    id = await submit_study(client, ANALYST, ORDER, SITES, deadline_s=0.001)
    await expect_end(client, id, "study_expired")
    record = (await fetch_study(client, id)).record
    before, after = [await client.account(ANALYST.address, record.ended - n) for n in (1, 0)]
    assert after.balance - before.balance == 3 * AIOS
    id = await submit_study(client, ANALYST, nearly, SITES)
    for site in sites:
        await until(lambda site=site: id.hex()[:12] in site.aios.run("worker", "requests")[1])
    sites[2].process.send_signal(signal.SIGSTOP)
    for site in sites:
        await trio.to_thread.run_sync(site.aios, "worker", "approve", id.hex())
    await reach_first_sum(client, id, sites)
    return id


def train_through_a_restart(sites, url, folder):
    save_keystore(folder / "keys" / "default.pem", ANALYST, None)
    aios, owner = AiosHere({"AIOS_HOME": str(folder), "AIOS_RPC": url}), sites[0].aios
    named = [f"--site={site.name}={format_address(site.address)}" for site in SITES]
    asked = "--label=y", "--where=x >= 0", "--model=trees", "--depth=2", "--rounds=3"
    id = aios("study", "train", *named, *asked, "--detach")["study"]
    trio.run(until, lambda: aios("study", "show", id)["record"]["step"] >= TREES_STEP)
    sites[0].kill()
    sites[0].start()
    result = aios("study", "follow", id, "--save-steps", "-o", folder / "sent")
    assert (result["facts"]["model"], "documents" in result) == ("trees", False)
    assert result["steps"] > TREES_STEP + 3
    assert len(list((folder / "sent" / "steps").iterdir())) > 3 * TREES_STEP
    assert "single rows, labels included" in owner.run("worker", "log", id)[1]
    model, rows = folder / "model", sites[0].home / "rows.csv"
    assert owner("study", "result", id[:8], "-o", model, "--rpc", url)["comparison"]
    assert (model / "result.json").read_text() == (folder / "sent" / "result.json").read_text()
    assert owner("verify", "model", model)["verified"]
    owner("model", "adapt", model, rows, "-o", folder / "adapted")
    for used in (model, folder / "adapted"):
        owner("model", "predict", used, rows, "-o", out := used.with_suffix(".csv"))
        assert len(pd.read_csv(out)) == len(rows_of(0))


async def test_sites_keep_to_their_consent_and_outlive_crashes(testnet, sites, tmp_path):
    await until(lambda: all("registered" in (site.home / "output").read_text() for site in sites))
    await testnet.catch_up()
    async with testnet.client() as client:
        await refuse_strangers_and_pairs(client)
        await set_back(client, sites)
        id = await expire_then_approve(client, sites)
        sites[2].kill()
        with kept_down(testnet.layout, testnet.plan.nodes[1].name):
            sites[2].start()
            await follow_study(client, id, ANALYST)
    # This node was off, so it has the result and the later messages only from its peers.
    await testnet.catch_up()
    async with testnet.client(1) as client:
        cids = (await client.read(list_steps, ListStudySteps(id)))[-1].messages
        assert not await client.has_blob(cids[0])
        assert tuple(map(cid_of, await client.blobs.get_small(cids))) == cids
        saved = await save_study(client, id, ANALYST, tmp_path / "result")
    pooled = pd.concat(map(rows_of, range(3))).query("x > 0")
    estimates = list(frame_of(saved.result, "coefficients").estimate)
    assert estimates == pytest.approx(np.polyfit(pooled.x, pooled.y, 1)[::-1], rel=1e-8)
    for words in (
        ("study", "key", id.hex(), "-o", tmp_path / "key"),
        ("verify", "study", saved.folder, "--key-file", tmp_path / "key"),
    ):
        await trio.to_thread.run_sync(sites[2].aios, *words)
    url = testnet.plan.nodes[0].url
    await trio.to_thread.run_sync(train_through_a_restart, sites, url, tmp_path / "analyst")
    # Nothing has left this machine.
    data = sites[0].home / "rows.csv"
    spent = await trio.to_thread.run_sync(sites[0].aios, "worker", "budget", "--data", data)
    assert spent["data_epsilon"] == 0
