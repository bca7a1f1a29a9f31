"""Contributors join a running network by the commands of the manual, and leave it again.

One leaves in the middle of a round, and comes back. Others attack, or deliver wrong outputs.
The testnet runs in a folder full of modules that must not be run.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import trio

from compute.cluster.environment import LEAN_START
from compute.contributor.batches.activity import read_activity
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.learning.queries import RoundView
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.params import PRESETS
from p2p_aios.sdk import Client
from p2p_aios.types.learning import TaskId, Verdict
from p2p_aios.units import AIOS, Address
from testnet.demo.submission import submit_digits
from testnet.ensemble.processes import find_processes
from testnet.folder import digits
from testnet.folder.creation import Wish, create
from testnet.folder.digits import digits_task
from testnet.folder.layout import layout_at
from tests.compute.contributor.test_batch_worker import PART, make_part, order_part
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.live.aios_here import AiosHere
from tests.live.standing_testnet import QUICK_BLOCKS, Standing
from tests.system.traps import SPRUNG, set_traps, sprung_in

pytestmark = [pytest.mark.slow, pytest.mark.large]

WAIT_S_MAX = 120.0
WORKER = ("-m", "p2p_aios.cli.worker.commands")
PROGRAM = Path(sys.executable).with_name("aios")
LIAR = Path(__file__).parent / "lying_worker.py"


@dataclass(frozen=True)
class Machine:
    """A contributor's machine: its home folder, and the network that it uses."""

    aios: AiosHere
    folder: Path

    @contextmanager
    def joined(self, *options: str, program: Sequence[str] = WORKER) -> Iterator[None]:
        """`aios worker join`, from its registration until Ctrl-C."""
        command = ["join", "--data", str(self.folder / "mine.npz"), "--key", "carol", "--json"]
        command.append("--protection=noise")
        process = subprocess.Popen(
            [sys.executable, *program, *command, *options],
            env={**os.environ, **self.aios.variables},
            stdout=subprocess.PIPE,
            text=True,
        )
        try:
            assert process.stdout is not None
            events = (json.loads(line)["event"] for line in process.stdout)
            assert "registered" in events
            yield
        finally:
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=WAIT_S_MAX)


@pytest.fixture(scope="module")
def testnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Standing]:
    layout = layout_at(tmp_path_factory.mktemp("contributors"))
    params = replace(PRESETS["fast"], block_interval_ms=QUICK_BLOCKS)
    bert = write_pretrained(tmp_path_factory.mktemp("bert"), BERT)
    plan = create(layout, Wish(nodes=1, workers=2, params=params, batches=(str(bert),)))
    sprung = set_traps(layout.root)

    def aios(*words: str) -> None:
        command = [PROGRAM, "testnet", *words, "--dir", "."]
        done = subprocess.run(command, cwd=layout.root, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr

    try:
        aios("up", "--detach", "--json")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(digits, "WINDOW_BLOCKS", 2 * digits.WINDOW_BLOCKS)
            yield Standing(layout, plan)
    finally:
        aios("down")
    assert sprung_in(sprung) == set()
    assert find_processes(plan.id) == ()


@pytest.fixture
def machine(testnet: Standing, tmp_path: Path) -> Machine:
    """That of carol, who has 20 AIOS and the same rows as a worker of the testnet."""
    made = Machine(testnet.aios(tmp_path / "home", "treasury"), tmp_path)
    shutil.copyfile(testnet.layout.worker("worker-0") / "data.npz", tmp_path / "mine.npz")
    made.aios("key", "new", "carol", "--no-passphrase")
    made.aios("tx", "send", "carol", "20")
    return made


def test_a_testnet_runs_nothing_of_its_working_folder(testnet: Standing) -> None:
    """Supervisor, node, gateway, Ray head, raylet, Ray's workers: the actors have answered once the
    testnet is up."""
    assert sprung_in(testnet.layout.root / SPRUNG) == set()


async def test_a_part_goes_through_the_operators_cluster(testnet: Standing, tmp_path: Path) -> None:
    arguments, output = make_part(tmp_path)
    alice = load_keystore(testnet.layout.wallet("alice"), None)
    async with testnet.client() as client:
        await client.put_blob(PART)
        await client.wait(id := await client.send(alice, order_part(arguments)))
        with trio.fail_after(WAIT_S_MAX):
            while (job := await client.job(id)).state is not JobStatus.SETTLED:
                await trio.sleep(0.2)
        assert await client.get_blob(job.receipt.output) == output
    (worker,) = (
        worker.name
        for worker in testnet.plan.workers
        if read_activity(testnet.layout.worker(worker.name)).machines
    )
    (machine,) = read_activity(testnet.layout.worker(worker)).machines
    assert (machine.actors, machine.rows) == (1, arguments.rows)
    assert machine.ip not in ("", testnet.plan.ray.ip)
    with trio.fail_after(WAIT_S_MAX):
        while "delivered, 10 rows" not in testnet.layout.log(worker).read_text():
            await trio.sleep(0.2)


def test_attackers_join_take_part_and_leave(testnet: Standing, tmp_path: Path) -> None:
    aios = testnet.aios(tmp_path)
    options = ["--dir", str(testnet.layout.root), "--attack", "sign-flip", "--rounds", "2"]
    (found,) = aios("attack", "--testnet", *options)["attacks"]
    assert found["rounds"] == 2
    assert found["hostile_aios"] < 0.05 * found["honest_aios"]
    assert len(aios("worker", "list")) == len(testnet.plan.workers)


def test_a_wrong_output_costs_place_and_bond(testnet: Standing, machine: Machine) -> None:
    files = [str(testnet.layout.base_model), str(testnet.layout.test_shard)]
    # Only the bond of a worker that takes one job at a time covers this payment. And it is so high
    # that the job is always audited.
    order = ["--layers", "64,64,10", "--payment", "5", "--window", "240", "--wait"]
    with machine.joined("--capacity", "1", program=[str(LIAR)]):
        assert len(machine.aios("worker", "list")) == len(testnet.plan.workers) + 1
        machine.aios("job", "submit", "evaluate", *files, *order, "--public")
        until = time.monotonic() + WAIT_S_MAX
        while len(machine.aios("worker", "list")) > len(testnet.plan.workers):
            assert time.monotonic() < until
            time.sleep(0.2)
        balance = int(machine.aios("account", "show", "carol")["balance"])
    # If an epoch has ended meanwhile, she has also got a small reward.
    assert balance < 16 * AIOS, "the payment of 5 AIOS does not make up for the bond of 10"


async def test_a_contributor_drains_leaves_and_comes_back(
    testnet: Standing, machine: Machine, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setenv(LEAN_START, "1")  # The test above joins with all of Ray.
    carol = load_keystore(tmp_path / "home/keys/carol.pem", None).address
    allowed = ("--allow-submitter", str(testnet.layout.wallet("treasury")))
    async with testnet.client() as client:
        with machine.joined(*allowed):
            task = await submit(testnet, client, rounds=4)
            left_in = await wait_seated(client, task, carol)
            left = await trio.to_thread.run_sync(
                machine.aios, "worker", "retire", "--key", "carol", "--drain"
            )
            assert left["bond"] == "10 AIOS"
            assert (await client.account(carol)).balance > 19.9 * AIOS, "both bonds are back"
        rounds = await wait_finished(client, task)
        assert verdict_of(rounds[left_in], carol) is Verdict.ACCEPTED, "it finished its work"
        # On a busy machine, more rounds open before the command has retired the worker.
        height = int(left["left_at"].removeprefix("height "))
        for later in rounds[left_in + 1 :]:
            possible = (None,) if later.opened > height else (None, Verdict.ACCEPTED)
            assert verdict_of(later, carol) in possible
        assert all(each.phase is RoundPhase.SETTLED for each in rounds), "nobody missed it"
        with machine.joined(*allowed):
            (again,) = await wait_finished(client, await submit(testnet, client, rounds=1))
            assert verdict_of(again, carol) is Verdict.ACCEPTED


async def submit(testnet: Standing, client: Client, rounds: int) -> TaskId:
    """A task with a seat for carol."""
    task = digits_task(testnet.layout, testnet.plan, rounds)
    return await submit_digits(testnet.layout, client, replace(task, seats=3, updates_min=2))


async def wait_seated(client: Client, task: TaskId, worker: Address) -> int:
    """The number of the first round in which the worker has a seat, and has not committed yet."""
    with trio.fail_after(WAIT_S_MAX):
        while True:
            for each in await client.rounds(task):
                if each.phase is RoundPhase.COMMIT and worker in {s.worker for s in each.seats}:
                    return each.round
            await trio.sleep(0.05)


async def wait_finished(client: Client, task: TaskId) -> tuple[RoundView, ...]:
    with trio.fail_after(WAIT_S_MAX):
        while not (await client.task(task)).is_finished:
            await trio.sleep(0.2)
    return await client.rounds(task)


def verdict_of(seen: RoundView, worker: Address) -> Verdict | None:
    """None if the worker had no seat."""
    return next((seat.verdict for seat in seen.seats if seat.worker == worker), None)
