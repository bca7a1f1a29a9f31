"""A real worker gets no parts while its Ray is down. Its actors are plain processes here."""

from contextlib import AsyncExitStack, nullcontext
from threading import Event
from types import SimpleNamespace

import pytest
import trio

from compute.contributor import outages
from compute.contributor.api import OwnHead
from compute.contributor.cluster_state import ClusterState, OwnCluster
from compute.contributor.pool.process import WorkPool
from compute.contributor.standalone import running
from p2p_aios.ledger.compute.presence import absence_of
from p2p_aios.ledger.compute.records import JOBS, JobStatus
from p2p_aios.ledger.lookup import read_account
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import ReportWorker, WorkerCondition
from p2p_aios.units import AIOS
from tests.compute.cluster.moving_machine import NEW, OLD, MovingMachine
from tests.jobs.buying import alice, wait_until
from tests.jobs.orders import order_part


@pytest.fixture
def machine(monkeypatch):
    follow, runner = WorkPool.follow, SimpleNamespace(close=lambda: None)
    monkeypatch.setattr(WorkPool, "follow", lambda pool, _, outage: follow(pool, None, outage))
    monkeypatch.setattr(running, "open_runner", lambda *_: nullcontext(runner))
    monkeypatch.setattr(running, "_use_runner", lambda *_: None)
    monkeypatch.setattr(outages, "LOOK_S", 0.05)
    return MovingMachine(monkeypatch)


async def test_a_starting_worker_waits_for_a_busy_cluster(tmp_path, monkeypatch, caplog):
    async def free_a_core():
        while caplog.text.count("this worker waits for one") < 3:
            await trio.sleep(0.01)
        is_free.set()

    is_free, state = Event(), ClusterState(tmp_path, OwnCluster("127.0.0.2:1"))
    monkeypatch.setattr(running, "REMINDER_S", 0.01)
    monkeypatch.setattr(running.ClusterRunner, "__call__", lambda *_: is_free.wait(60))
    async with AsyncExitStack() as stack, trio.open_nursery() as nursery:
        nursery.start_soon(free_a_core)
        await running._await_runner(stack, state, "cpu")
        assert is_free.is_set()


def test_parts_wait_for_a_worker_whose_address_is_gone(net, aios, machine):
    def condition():
        absence = net.read(lambda state: absence_of(State(state), worker.key.address))
        return absence.condition if absence else WorkerCondition.READY

    def read(id):
        return net.read(lambda state: State(state).require(JOBS, id))

    def order():
        return net.act(alice(net), order_part(net.parts.chain, net.layout.root.parent / "encoder"))

    with net.working(cluster=OwnHead(node_ip=OLD)) as worker:
        bond, balance = worker.record.bond, net.read(read_account, worker.key.address).balance
        with worker.paused():
            held = order()
            wait_until(lambda: read(held).status is JobStatus.ASSIGNED)
            machine.addresses = [NEW]
            wait_until(lambda: read(held).status is JobStatus.QUEUED)
        assert condition() is WorkerCondition.STOPPED
        status = aios.run("worker", "status", "--folder", str(worker.agent.folder))[1]
        for text in ("off (stopped)", f"no longer has the address {OLD}", "[address_gone]"):
            assert text in " ".join(status.split())

        # The receipt of a standing job ends the absence in the same way.
        net.act(worker.key, ReportWorker(is_running=True))
        wait_until(lambda: condition() is WorkerCondition.STOPPED and not worker.record.parts)
        later = order()
        net.call(net.parts.chain.finalize)
        assert read(later).status is JobStatus.QUEUED
        fees = balance - net.read(read_account, worker.key.address).balance
        assert 0 < fees < AIOS // 50

        machine.addresses = [OLD]
        wait_until(lambda: read(held).receipt and read(later).receipt)
        assert read(later).missed == ()
        assert "missed its window" not in net.layout.log("network").read_text()
        assert (condition(), worker.record.bond) == (WorkerCondition.READY, bond)
