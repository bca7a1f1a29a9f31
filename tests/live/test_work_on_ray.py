"""Batches, trainings and audits on a real Ray cluster, whose machines come, freeze and go.

The head has two cores, an attached machine one, and a contributor's machine two.
"""

import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import trio

from compute.batch.encryption import PartCipher, encrypt_model
from compute.batch.parts import decode_results, encode_results, encode_rows
from compute.cluster import ray_files
from compute.cluster.environment import ensure_token
from compute.cluster.leftovers import processes_of
from compute.cluster.parent_watch import NICENESS
from compute.cluster.raylet import (
    Raylet,
    RayletConfig,
    head_arguments,
    owner_arguments,
    worker_arguments,
)
from compute.contributor.batches.activity import read_activity
from compute.contributor.pool.process import BatchConsent, JoinedMachine, WorkPool
from compute.contributor.standalone.own_cluster import OwnCluster
from compute.contributor.trainings.parts import TrainingParts
from compute.exact.parameters import write_parameters
from compute.models.initial import initial_parameters
from compute.models.overtime import dropping_when
from compute.sdk.contributing import contribute
from compute.sdk.worker_status import read_status
from compute.verify.judge import judge
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.work.gateway import GatewayConfig, Inputs, open_gateway
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.system.idle import IDLE_VARIABLE
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import AuditPart, PartChecked, RepeatAfresh
from p2p_aios.types.learning_work import JudgeRound
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases
from p2p_aios.units import ZERO_HASH
from tests.compute.contributor import planned_parts
from tests.compute.contributor.held_parts import check_overtaking, frozen, until
from tests.compute.contributor.test_batch_worker import PART, ROWS, make_part
from tests.compute.contributor.test_standalone import CAROL, open_rig
from tests.live.test_gateway_ray import BASE, SHARD, SPEC, TASK_SPEC, WAIT_S, judge_by, load_from

pytestmark = [pytest.mark.slow, pytest.mark.large]

HEAD, ATTACHED, JOINED = (f"127.0.91.{number}" for number in (1, 2, 3))
PORT = 7391
"""Outside the ports from which testnets and workers choose."""
ADDRESS = f"{HEAD}:{PORT}"
USERS_PROGRAM = """
import pathlib, sys, time
from compute.cluster.joining import join_cluster
join_cluster(sys.argv[1], pathlib.Path(sys.argv[2]))
import ray
while ray.available_resources().get("CPU"):
    time.sleep(0.1)
tasks = [ray.remote(num_cpus=cpus)(lambda: 1).remote() for cpus in (1, 1, 1, 2)]
pathlib.Path(sys.argv[3]).touch()
assert sum(ray.get(tasks)) == 4
ray.get(ray.util.placement_group([{"CPU": 2}]).ready())
"""


class Machines:
    def __init__(self, root, stack):
        self.root, self.stack, self.raylets = root, stack, {}
        self.token = root / "token"
        ensure_token(self.token)
        self.arguments, self.output = make_part(root / "bert")
        self.bases = AllowedBases((str(root / "bert"),))
        self.add(HEAD, 2, head_arguments, PORT)
        self.worker = self.open_worker(root)

    def add(self, ip, cpus, arguments_of, *more):
        async def wait():
            with trio.fail_after(WAIT_S):
                while raylet.exit_code() is None:
                    with trio.move_on_after(1):
                        return await raylet.wait_started()
            pytest.fail(log.read_text())

        if ip not in self.raylets:
            log = self.root / f"{ip}.log"
            config = RayletConfig(self.root / ip, ip, self.token, log, cpus, is_lean=True)
            self.raylets[ip] = raylet = Raylet(config, arguments_of(config, *more), "raylet")
            self.stack.callback(raylet.stop)
            raylet.start()
            trio.run(wait)

    def open_worker(self, folder):
        worker = WorkPool(BatchConsent(self.bases), folder)
        worker.cluster = OwnCluster(ADDRESS, self.token)
        return self.stack.enter_context(closing(worker))

    def work_until(self, holds=lambda: True, worker=None):
        deadline_s = time.monotonic() + WAIT_S
        while True:
            with dropping_when(lambda: time.monotonic() > deadline_s):
                assert (worker or self.worker).answer(self.arguments, [PART]) == self.output
            if holds():
                return
            assert time.monotonic() < deadline_s
            time.sleep(0.1)

    def pids(self, ip, title=b"ray::WorkActor"):
        pids = set()
        for pid in processes_of(self.root / ip):
            with suppress(OSError):
                if title in Path(f"/proc/{pid}/cmdline").read_bytes():
                    pids.add(pid)
        return pids

    def rows(self, ip):
        return sum(own.rows for own in read_activity(self.root).machines if own.ip == ip)


@pytest.fixture(scope="module")
def machines():
    # Ray's sockets need a short path.
    with tempfile.TemporaryDirectory(prefix="aios-") as name, ExitStack() as stack:
        yield Machines(Path(name), stack)


def test_busy_actors_reserve_their_cores_outlive_a_miss_and_let_tasks_run(machines):
    machines.work_until(lambda: len(machines.pids(HEAD)) == 2)
    actors, all_reserved = machines.pids(HEAD), machines.root / "reserved"
    assert {os.getpriority(os.PRIO_PROCESS, pid) for pid in actors} == {
        min(19, os.nice(0) + NICENESS)
    }
    command = [sys.executable, "-c", USERS_PROGRAM, ADDRESS, machines.token, all_reserved]
    user, deadline_s = subprocess.Popen(command), time.monotonic() + WAIT_S
    machines.stack.callback(user.kill)

    def is_over():
        assert time.monotonic() < deadline_s
        return all_reserved.exists() and read_activity(machines.root).part is not None

    with (
        frozen(actors),
        dropping_when(is_over),
        pytest.raises(Unavailable, match="compute_timeout"),
    ):
        machines.worker.answer(machines.arguments, [PART])
    machines.work_until(lambda: user.poll() is not None)
    assert (user.returncode, machines.pids(HEAD)) == (0, actors)

    os.kill(actors.pop(), signal.SIGKILL)
    machines.work_until(lambda: machines.pids(HEAD) > actors and len(machines.pids(HEAD)) == 2)


def test_actors_share_a_confidential_part(machines):
    job_key, spec = JobKey.generate(), machines.arguments.spec
    part = replace(machines.arguments, spec=encrypt_model(job_key, spec, ()).spec)
    part = job_key.address(part, CAROL.address, CAROL.public_key, "/p2p/a", 1)
    cipher = PartCipher(part, job_key.part_key(ZERO_HASH, CAROL.address, part))
    for _ in range(2):  # The second time, the actors are warm.
        output = machines.worker.answer(
            part, [cipher.encrypt_rows(job_key, spec, ROWS)], cipher.key
        )
        assert encode_results(cipher.decode_results(output)) == machines.output


def test_an_added_machine_gets_rows_and_a_silent_one_holds_up_no_part(machines):
    machines.work_until()
    machines.add(ATTACHED, 1, owner_arguments, ADDRESS)
    machines.work_until(lambda: machines.pids(ATTACHED))
    with frozen(machines.pids(ATTACHED)):  # It has only begun to load the model.
        one = machines.worker.answer(replace(machines.arguments, rows=1), [encode_rows(ROWS[:1])])
    assert one == encode_results(decode_results(machines.output, len(ROWS))[:1])
    machines.work_until(lambda: machines.rows(ATTACHED) and len(machines.pids(HEAD)) == 2)
    shown = {machine.ip: machine.actors for machine in read_activity(machines.root).machines}
    assert shown == {ip: len(machines.pids(ip)) for ip in shown} == {HEAD: 2, ATTACHED: 1}

    before = machines.rows(ATTACHED)
    with frozen(machines.pids(ATTACHED, b"")):
        machines.work_until()
        machines.work_until()
    assert machines.rows(ATTACHED) == before
    machines.work_until(lambda: machines.rows(ATTACHED) > before)


async def test_status_and_chain_follow_the_machines_of_an_idle_worker(
    machines, tmp_path, monkeypatch
):
    async def until_shown(cores, is_on):
        """The chain has the cores, and then the status has the machine."""
        with trio.fail_after(WAIT_S):
            while [worker.cores for worker in await client.workers()] != [cores]:
                await rig.solo.finalize()
                await trio.sleep(0.1)
        status = await read_status(folder, client)
        assert {machine.ip: machine.is_on for machine in status.machines}.get(ip) is is_on

    monkeypatch.setattr("compute.contributor.standalone.place.SETTLED_S", 1)
    ip, folder = "127.0.91.9", tmp_path / "worker"
    before = sum({HEAD: 2, ATTACHED: 1, JOINED: 2}[known] for known in machines.raylets)
    options = {"batches": BatchConsent(), "cluster": OwnCluster(ADDRESS, machines.token)}
    async with (
        open_rig(tmp_path) as rig,
        Client(rig.urls[0]) as client,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(partial(contribute, rig.urls[0], CAROL, None, folder, **options))
        await until_shown(before, None)
        await trio.to_thread.run_sync(machines.add, ip, 3, owner_arguments, ADDRESS)
        await until_shown(before + 3, True)
        await trio.to_thread.run_sync(machines.raylets.pop(ip).stop)
        await until_shown(before, False)
        nursery.cancel_scope.cancel()


def test_a_contributor_uses_all_its_cores_and_no_other_machine(machines, tmp_path):
    machines.add(JOINED, 2, worker_arguments, ADDRESS, "carol")
    worker = machines.open_worker(tmp_path)
    worker.machine = JoinedMachine(JOINED, "carol")
    machines.work_until(lambda: len(machines.pids(JOINED)) == 2, worker)
    (shown,) = read_activity(tmp_path).machines
    assert (shown.ip, shown.actors) == (JOINED, 2)
    worker.close()
    assert read_activity(tmp_path).machines == (replace(shown, actors=0),)


def test_on_one_core_a_slow_part_holds_up_no_other_job(machines, tmp_path):
    ip = "127.0.91.8"
    machines.add(ip, 1, worker_arguments, ADDRESS, "dave")
    with closing(machines.open_worker(tmp_path)) as worker:
        worker.machine = JoinedMachine(ip, "dave")
        machines.work_until(worker=worker)
        first = machines.pids(ip)
        check_overtaking(worker, tmp_path, first, machines.arguments, [PART], machines.output)
        assert [len(os.sched_getaffinity(pid)) for pid in machines.pids(ip) - first] == [1]

        async def train():
            calculate = partial(parts.calculate, fetch=planned_parts.fetch)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(
                    calculate, planned_parts.first_part(planned_parts.endless_plan())
                )
                await planned_parts.until_running(parts, 1)
                outcome = await calculate(planned_parts.first_part(planned_parts.small_plan()))
                nursery.cancel_scope.cancel()
            return outcome

        parts = TrainingParts(worker)
        assert trio.run(train) == planned_parts.right_states()[0].outcome
        machines.work_until(worker=worker)
        assert len(worker.store.read_running()) == 1
    machines.raylets.pop(ip).stop()


async def test_trainings_share_the_cores_and_a_dead_actor_gives_no_outcome(machines, tmp_path):
    async def begin(part, *threads):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(process.calculate, part, planned_parts.fetch)
            await planned_parts.until_running(process, *threads)
            nursery.cancel_scope.cancel()

    await trio.to_thread.run_sync(machines.add, JOINED, 2, worker_arguments, ADDRESS, "carol")
    worker = machines.open_worker(tmp_path)
    worker.machine = JoinedMachine(JOINED, "carol")
    small = planned_parts.first_part(planned_parts.small_plan())
    first, second = (planned_parts.first_part(planned_parts.endless_plan(), n) for n in (0, 1))
    with closing(worker):
        process = TrainingParts(worker)
        await begin(first, 2)
        outcome = await process.calculate(small, planned_parts.fetch)
        assert outcome == planned_parts.right_states()[0].outcome
        await planned_parts.until_running(process, 2)
        await begin(second, 1, 1)
        process.keep([second])
        await planned_parts.until_running(process, 2)
        for pid in machines.pids(JOINED):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        with pytest.raises(Unavailable, match="its actor on"):
            await process.calculate(second, planned_parts.fetch)
        assert process.store.find_outcome(first) is process.store.find_outcome(second) is None


async def judge_a_round(gateway):
    update, base = write_parameters(initial_parameters(SPEC, b"update") // 64), cid_of(BASE)
    blobs = {cid_of(blob): blob for blob in (BASE, SHARD, update)}
    asked = JudgeRound(
        TASK_SPEC, base, (cid_of(update),), (1,), (cid_of(SHARD),), ZERO_HASH, base, None
    )
    judged, expected = await judge_by(gateway, asked, *blobs.values()), judge(asked, blobs)
    assert (judged.answer.result, judged.blobs) == (expected.result, (expected.model,))


def test_audits_and_judging_spread_over_the_operators_machines_and_no_contributors(machines):
    machines.add(ATTACHED, 1, owner_arguments, ADDRESS)
    machines.add(JOINED, 2, worker_arguments, ADDRESS, "carol")
    config = GatewayConfig(machines.root / "gateway.log", (ADDRESS, HEAD, str(machines.token)))
    inputs, title = Inputs((cid_of(PART),), load_from(PART)), b"ray::ComputingActor"

    async def audit(gateway, bases=machines.bases):
        asked = AuditPart(machines.arguments, cid_of(machines.output), None, bases, WAIT_S)
        checked = await gateway.ask(asked, PartChecked, inputs, timeout_s=WAIT_S)
        assert checked.blobs == (machines.output,)

    async def confirm(gateway):
        asked = AuditPart(machines.arguments, cid_of(b"faked"), None, machines.bases, WAIT_S)
        checked = await gateway.ask(RepeatAfresh(asked), PartChecked, inputs, timeout_s=WAIT_S)
        assert checked == Answered(PartChecked(is_right=False), (sha256(machines.output),))

    async def until_places(gateway, count):
        with trio.fail_after(WAIT_S):
            while gateway.further_places() != count:
                await trio.sleep(0.1)

    async def run():
        async with open_gateway(config) as gateway:
            await until_places(gateway, 1)
            for work in (audit, judge_a_round):
                await work(gateway)
                with frozen(machines.pids(HEAD, title)):
                    await work(gateway)
            assert [len(machines.pids(ip, title)) for ip in (HEAD, ATTACHED, JOINED)] == [1, 1, 0]
            await confirm(gateway)
            for _ in range(2):
                with pytest.raises(Invalid, match="base_not_allowed"):
                    await audit(gateway, NONE_ALLOWED)
            with frozen(machines.pids(ATTACHED, title)):
                await audit(gateway)
                await until_places(gateway, 0)

    trio.run(run)


def test_idle_judges_end_or_are_replaced_and_judge_again(machines, monkeypatch):
    monkeypatch.setenv(IDLE_VARIABLE, "1")
    machines.add(ATTACHED, 1, owner_arguments, ADDRESS)
    config = GatewayConfig(machines.root / "idle.log", (ADDRESS, HEAD, str(machines.token)))

    def judges(ip):
        return machines.pids(ip, b"ray::ComputingActor")

    async def wait(holds):
        with trio.fail_after(WAIT_S):
            while not holds():
                await trio.sleep(0.1)

    async def run():
        await wait(lambda: not judges(ATTACHED))
        async with open_gateway(config) as gateway:
            await wait(lambda: gateway.further_places() == 1)
            first = judges(ATTACHED)
            for _ in range(2):  # They take turns.
                await judge_a_round(gateway)
            await wait(lambda: judges(ATTACHED) - first and not judges(ATTACHED) & first)
            await wait(lambda: not judges(HEAD))
            for _ in range(2):
                await judge_a_round(gateway)

    trio.run(run)


def test_the_logs_of_ended_drivers_and_actors_go_and_those_of_running_ones_stay(
    machines, monkeypatch
):
    monkeypatch.setattr(ray_files, "ENDED_FILES_MAX", 0)
    machines.work_until()
    ended = machines.pids(HEAD) | {machines.worker._calls.child.process.pid}
    machines.worker.close()
    until(lambda: not any(Path("/proc", str(pid)).exists() for pid in ended))
    machines.work_until()

    def with_logs():
        names = [path.name for path in ray_files.logs_of(machines.root / HEAD).rglob("*")]
        return {int(number) for name in names for number in re.findall(r"[-_](\d+)\.", name)}

    assert ended <= with_logs()
    ray_files.drop_ended_logs(machines.root / HEAD)
    assert not ended & with_logs()
    assert machines.pids(HEAD) <= with_logs()


def test_a_dead_head_is_named(machines):
    machines.work_until()
    (head,) = machines.pids(HEAD, b"gcs/gcs_server")
    with frozen({pid for ip in machines.raylets for pid in machines.pids(ip, b"ray::")}):
        os.kill(head, signal.SIGKILL)
        with pytest.raises(Unavailable, match=f"head_unreachable.*{ADDRESS}"):
            machines.work_until(lambda: False)
