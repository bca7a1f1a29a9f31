"""Several tables at one site, on the real ledger."""

from dataclasses import replace

import pytest
import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.rounds import RoundWork
from compute.features.encoding import encode_features
from compute.privacy.accounts import find_accounts
from compute.privacy.budget import epsilon_of
from compute.sdk.sites import check_task_offered
from compute.sdk.studies import order_study, submit_study
from p2p_aios.cli.worker.tables import _split_name
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.records import SITE_DESCRIPTIONS, SITE_PRESENCES
from p2p_aios.types.compute import JobKind
from p2p_aios.types.sites import DescribeSite, OfferedTable
from p2p_aios.types.studies import StudyStatus
from p2p_aios.units import AIOS
from tests.compute.contributor.test_budget import NOISY, QUARTER, recorded, start
from tests.compute.contributor.test_own_rows import DOCUMENT
from tests.compute.contributor.test_study_site import KEYS, SITES, hurry, rows_of, sites
from tests.compute.contributor.test_task_rounds import STRICT, staged
from tests.live.aios_here import AiosHere
from tests.rpc.world import ALICE, TASK, WORKER

__all__ = ["hurry", "sites"]
ONE_UPDATE = epsilon_of(3 * QUARTER // 2)


def restart(stage, folder, epsilon=None):
    names, before = ("clinic", "labs", "tiny"), stage.work._agent
    origins = [DataOrigin(folder / f"{name}.csv", TableUse(), "", name=name) for name in names]
    policy = Policy(before.chain_id, AIOS, before.kinds, replace(STRICT, epsilon_max=epsilon))
    agent = Agent(WORKER, policy, None, folder, before.orders, origins)
    for origin in origins:
        agent.table(origin.name).unread = origin
    stage.work = RoundWork(agent)
    return agent


async def test_each_table_has_its_own_account(tmp_path):
    async def answer(table):
        def with_table(asked, blobs):
            """As a standalone contributor reads the task."""
            return replace(asked, specification=replace(asked.specification, table=table)), blobs

        stage.tamper = with_table
        seat = await stage.seat(protection=NOISY, table=table)
        return seat.refusal.code if seat.refusal else "trained"

    async with staged(tmp_path) as stage:
        await stage.solo.act((WORKER, DescribeSite((OfferedTable("clinic", ()),), False)))
        text = (tmp_path / "clinic.csv").read_text()
        (tmp_path / "labs.csv").write_text(text.replace("cough", "fever"))
        (tmp_path / "tiny.csv").write_text("a,b\n1,2\n")
        await start(tmp_path / "clinic.csv", tmp_path / "earlier", ONE_UPDATE)
        restart(stage, tmp_path)
        assert await answer("labs") == "trained"
        agent = restart(stage, tmp_path)
        assert await answer("") == await answer("labs") == "trained"
        assert await answer("clinic") == "privacy_budget_spent"
        assert await answer("tiny") == "not_trained"
        assert await answer("scans") == "table_not_offered"
        record = await recorded(stage)
        assert (record.spent, record.limit) == (2 * QUARTER, None)
        used = await agent.used_data("labs", encode_features(DOCUMENT))
        assert (used.table, used.rows, len(used.columns)) == ("labs", 60, 5)
        find_accounts(tmp_path).unlink()
        restart(stage, tmp_path, ONE_UPDATE)
        assert await answer("labs") == "privacy_budget_spent"


async def test_sites_describe_their_tables_and_studies_choose_one(sites, tmp_path, monkeypatch):
    async def submit(table, formula="y ~ x"):
        order = order_study("regress", formula=formula, table=table)
        ids.append(await submit_study(sites.client, ALICE, order, SITES))

    async def study(table):
        sites.nursery.start_soon(submit, table)
        return await sites.ending((await sites.rig.until(lambda: ids)).pop())

    ids, first, file = [], KEYS[0].address, sites.files[0]
    assert (await study("labs"))[1] == "table_not_offered"
    assert sites.read(SITE_DESCRIPTIONS, first) is None
    (other := tmp_path / "other.csv").write_text("a,b\n1,2\n")
    (mapping := tmp_path / "labs.toml").write_text('columns.Wert = "y"')
    rows_of(0).rename(columns={"y": "Wert"}).to_csv(file, index=False)
    sites.files = [{"main": other, "labs": each} for each in sites.files]
    await sites.start(0, kinds=[JobKind.TRAIN], left_out=["z"], mappings={"labs": mapping})
    await sites.start(1)
    assert await study("labs") is StudyStatus.DONE
    for table, why in {"lab": "table_not_offered", "labs": "'z' is not offered", "": "'y'"}.items():
        with pytest.raises(Invalid, match=why):
            await submit(table, "y ~ z")
    task = replace(TASK, features=DOCUMENT.cid)
    with pytest.raises(Invalid, match="'state'"):
        await check_task_offered(sites.client, task, [encode_features(DOCUMENT)])

    aios = AiosHere({"AIOS_RPC": sites.rig.urls[0]})
    (listed,) = await trio.to_thread.run_sync(aios, "worker", "list", "--sites")
    assert listed["kinds"].count("train") == 1
    assert listed["tables"] == {"main": ["a", "b"], "labs": ["x", "y"]}
    assert "x, y" in (await trio.to_thread.run_sync(aios.run, "worker", "list"))[1]

    other.write_text("a,b,c\n1,2,3\n")
    await sites.rig.until(
        lambda: "c" in sites.read(SITE_DESCRIPTIONS, first).description.tables[0].columns
    )
    seen_ms = sites.read(SITE_PRESENCES, first).seen_ms
    monkeypatch.setattr("p2p_aios.types.sites.PRESENCE_MS", 0)
    await sites.rig.until(lambda: sites.read(SITE_PRESENCES, first).seen_ms > seen_ms)
    sites.files[0] = file
    await sites.start(0)
    await sites.rig.until(lambda: sites.read(SITE_DESCRIPTIONS, first) is None)


def test_a_path_with_an_equals_sign_stays_a_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "year=2024.csv").touch()
    assert _split_name("year=2024.csv", "main") == ("main", "year=2024.csv")
    assert _split_name("labs=year=2024.csv", "main") == ("labs", "year=2024.csv")
