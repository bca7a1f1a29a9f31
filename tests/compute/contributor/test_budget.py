"""The budget belongs to the data, holds for all who use it, and is recorded on the chain."""

import json
import math
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet
import pytest
import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.orders import ProvenOrders
from compute.contributor.rounds import RoundWork
from compute.privacy.accounts import ACCOUNTS
from compute.privacy.budget import PrivacyBudget, epsilon_for
from compute.privacy.consent import Consent
from p2p_aios.cli.main import main
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.ledger.learning.budgets import BUDGETS, BudgetRecord
from p2p_aios.node.genesis import ValidatorKeys, make_genesis
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import JobKind
from p2p_aios.types.privacy import COST_ONE, UNBOUNDED, Guarantee, least_noise
from p2p_aios.types.protection import NO_PROTECTION, Protection
from p2p_aios.units import AIOS, FIXED_ONE, ZERO_HASH, Amount
from tests.compute.contributor.test_own_rows import hold, write_clinic
from tests.compute.contributor.test_task_rounds import OPEN, STRICT, staged
from tests.pump.datasets import pump
from tests.rpc.world import ALICE, FUNDS, GENESIS, OWNER, PEER, VALIDATOR, WORKER

NOISY = Protection(FIXED_ONE, 4 * FIXED_ONE)
"""Two passes cost a quarter."""
QUARTER = COST_ONE // 4


async def start(data: Path, folder: Path, epsilon: float | None = None) -> PrivacyBudget:
    """With a key and a folder of its own."""
    key = KeyPair.from_secret(folder.name.encode().ljust(32, b"."))
    policy = Policy(ZERO_HASH, Amount(0), (JobKind.TRAIN,), Consent(epsilon_max=epsilon))
    return Agent(key, policy, await hold(data), folder, None).budget


async def recorded(stage) -> BudgetRecord | None:
    async with Client(stage.url) as client:
        _, genesis = await client.chain()
    async with Client(stage.url, checked=genesis) as client:
        return await client.record(BUDGETS, WORKER.address)


def test_epsilon_is_tight() -> None:
    assert epsilon_for(8, 43) == pytest.approx(8.67, abs=0.01)
    assert epsilon_for(8, 43) < epsilon_for(8, 43, delta=1e-9) < epsilon_for(0, 1) == math.inf


@pytest.mark.parametrize(("epsilon", "rounds"), [(0.1, 1), (8, 10), (500, 30)])
def test_the_noise_of_a_guarantee_just_pays_for_all_rounds(tmp_path, epsilon, rounds):
    noise = least_noise(Guarantee(round(epsilon * FIXED_ONE)), 2 * rounds) / FIXED_ONE
    for _ in range(rounds):
        PrivacyBudget(tmp_path / "accounts.json", epsilon).spend(passes=2, noise=noise)
    budget = PrivacyBudget(tmp_path / "accounts.json", epsilon)
    with pytest.raises(Invalid, match="privacy_budget_spent"):
        budget.spend(passes=1, noise=noise)
    assert budget.epsilon == epsilon_for(noise, 2 * rounds) <= epsilon


def test_the_last_part_is_spent_once(tmp_path: Path) -> None:
    def spend(_: int) -> bool:
        with suppress(Invalid):
            PrivacyBudget(tmp_path / "accounts.json", epsilon_for(4, 5)).spend(1, 4)
            return True
        return False

    with ThreadPoolExecutor(8) as threads:
        assert sum(threads.map(spend, range(24))) == 5


@pytest.mark.parametrize(
    "text",
    ["", "{}", "3", '{"rho": -1}', '{"rho": "much"}', '{"accounts": [{"cost": -1, "names": []}]}'],
)
def test_a_damaged_count_is_not_begun_anew(tmp_path: Path, text: str) -> None:
    path = tmp_path / "accounts.json"
    path.write_text(text)
    with pytest.raises(Corrupt, match="privacy_budget_corrupt"):
        PrivacyBudget(path, 1.0)


async def test_the_account_follows_the_data(tmp_path: Path) -> None:
    path = write_clinic(tmp_path)
    (await start(path, tmp_path / "first")).spend(2, 4)
    copy = Path(shutil.copy(path, tmp_path / "copy.csv"))
    (await start(copy, tmp_path / "copied")).spend(2, 4)
    write_clinic(tmp_path, "p60,sick,Bonn,,,33\n")
    (await start(path, tmp_path / "edited")).spend(2, 4)
    renamed = path.rename(tmp_path / "renamed.csv")
    assert (await start(renamed, tmp_path / "renamed")).statement.spent == 3 * QUARTER
    (other := tmp_path / "other.csv").write_text("a,b\n1,2\n3,4\n")
    assert (await start(other, tmp_path / "first")).statement.spent == 0
    (await start(other, tmp_path / "first")).spend(2, 4)
    shutil.copy(copy, other)
    assert (await start(other, tmp_path / "first")).statement.spent == COST_ONE


async def test_the_limit_stays_with_the_data_until_its_owner_names_another(tmp_path):
    path = write_clinic(tmp_path)
    for stated, holds in ((2, 2), (None, 2), (3, 3), (None, 3), (math.inf, None), (None, None)):
        limit = (await start(path, tmp_path / f"start {stated}", stated)).limit
        assert limit == (holds and Guarantee(holds * FIXED_ONE))


async def test_the_account_follows_rows_that_are_saved_otherwise(tmp_path):
    chance = np.random.default_rng(0)
    towns = chance.choice(["Oslo", "Bonn"], 400)
    both = pa.table({"n": range(400), "size": chance.normal(size=400).round(3), "town": towns})
    pyarrow.csv.write_csv(both[:200], tmp_path / "a.csv")
    (await start(tmp_path / "a.csv", tmp_path / "first")).spend(2, 4)
    for name, table, spent in (
        ("again", both[1:201].sort_by("size"), QUARTER),
        ("b", both[201:], 0),
    ):
        pyarrow.parquet.write_table(table.select([2, 0, 1]), path := tmp_path / f"{name}.parquet")
        assert (await start(path, tmp_path / name)).statement.spent == spent


async def test_an_owner_hears_at_the_start_of_columns_that_need_a_notation(tmp_path, caplog):
    (path := tmp_path / "a.csv").write_text("size;cost;crp\n1,5;$4;2\n2,25;$5;<1\n3;$6;3\n")
    (await hold(path)).warn_of_notation()
    (told,) = caplog.messages
    assert "in 'size' are read by tasks whose features have their notation" in told


@pytest.mark.slow
async def test_the_account_follows_a_dataset(tmp_path: Path, capsys) -> None:
    pump(write_clinic(tmp_path), tmp_path / "clinic")
    (await start(tmp_path / "clinic", tmp_path / "first")).spend(1, 0)
    copy = shutil.copytree(tmp_path / "clinic", tmp_path / "copy")
    assert main(["worker", "budget", "--data", str(copy)]) == 0
    assert "unbounded" in capsys.readouterr().out
    with pytest.raises(Invalid, match="updates without noise were made from this data"):
        await start(copy, tmp_path / "second", epsilon=10)


async def test_without_a_home_the_folder_keeps_the_account(tmp_path, monkeypatch, caplog):
    path = write_clinic(tmp_path)
    monkeypatch.setenv("AIOS_HOME", str(path / "home"))
    (await start(path, tmp_path)).spend(2, 4)
    assert (await start(path, tmp_path)).statement.spent == QUARTER
    assert "set AIOS_HOME" in caplog.text


@pytest.mark.parametrize(("network", "spent"), [("testnet-1", 0), ("clinics", UNBOUNDED)])
async def test_updates_without_noise_use_it_up_except_on_a_testnet(tmp_path, network, spent):
    keys = ValidatorKeys(OWNER, VALIDATOR, PEER)
    genesis = make_genesis(
        network, GENESIS.params, (keys,), {ALICE.address: FUNDS, WORKER.address: FUNDS}
    )
    async with staged(tmp_path, OPEN, genesis=genesis) as stage:
        assert (await stage.seat(protection=NO_PROTECTION)).commitment
        assert await recorded(stage) is None
        source = stage.work._agent.orders._source
    assert (await start(tmp_path / "clinic.csv", tmp_path / "next")).statement.spent == spent
    # It answers without asking any node.
    remote = ProvenOrders(replace(source, others=("https://node.invalid",)))
    assert not await remote.is_own_testnet()


async def test_only_a_guarantee_makes_a_contributor_without_a_limit_state_its_cost(tmp_path):
    async with staged(tmp_path) as stage:
        assert (await stage.seat(protection=NOISY)).commitment
        assert await recorded(stage) is None
        guarantee = Guarantee(19 * FIXED_ONE)
        assert (await stage.seat(protection=NOISY, guarantee=guarantee)).commitment
        assert await recorded(stage) == BudgetRecord(2 * QUARTER, None, QUARTER)


async def test_the_chain_remembers_what_lost_files_do_not(tmp_path, capsys):
    consent = replace(STRICT, epsilon_max=6)
    async with staged(tmp_path, consent) as stage:
        assert (await stage.seat(protection=NOISY)).commitment
        assert await recorded(stage) == BudgetRecord(QUARTER, Guarantee(6 * FIXED_ONE), QUARTER)
        (tmp_path / "home" / ACCOUNTS).unlink()
        before, rows = stage.work._agent, await hold(tmp_path / "clinic.csv")
        policy = Policy(before.chain_id, Amount(AIOS), (JobKind.TRAIN,), consent)
        stage.work = RoundWork(Agent(WORKER, policy, rows, tmp_path, before.orders))
        assert await stage.work.train(*stage.asked) == stage.answer
        assert (await stage.seat(protection=NOISY)).commitment
        assert (await stage.seat(protection=NOISY)).refusal.code == "privacy_budget_spent"
        line = ["worker", "budget", format_address(WORKER.address), "--rpc", stage.url, "--json"]
        assert await trio.to_thread.run_sync(main, line) == 0
    told = json.loads(capsys.readouterr().out)
    assert told["chain_epsilon"] == pytest.approx(epsilon_for(4, 4), abs=1e-4)
    assert (told["limit_epsilon"], told["limit_delta"]) == (6, 1e-6)
