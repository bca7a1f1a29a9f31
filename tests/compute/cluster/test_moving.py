"""Ray follows its machine to a new address, unless the user has named the old one."""

import socket
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from compute.cluster import gateway
from compute.cluster.attaching import run_attached
from compute.cluster.environment import ensure_token
from compute.cluster.raylet import RayletConfig
from compute.contributor import worker
from compute.contributor.api import BatchConsent, OperatorCluster, OwnCluster, OwnHead
from compute.contributor.cluster_state import PROBATION_S, PROBATION_S_MAX, ClusterState
from compute.contributor.machines import find_machines, read_cluster
from compute.contributor.pool.process import JoinedMachine, WorkPool
from compute.contributor.standalone import cluster_watch
from compute.contributor.standalone.own_cluster import ClusterRunner
from compute.contributor.standalone.own_head import ADDRESS_FILE, LOOPBACK_HOST, open_cluster
from p2p_aios.errors import Unavailable
from p2p_aios.progress import ignore_progress
from p2p_aios.system.addresses import is_address_gone
from tests.compute.cluster.moving_machine import NEW, OLD, MovingMachine

GONE = f"this machine no longer has the address {OLD}"
WORKER = bytes(20)


@pytest.fixture
def machine(monkeypatch):
    return MovingMachine(monkeypatch)


@pytest.fixture
def server():
    """A socket on loopback, which refuses connections until it listens."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


def place_of(server):
    return f"127.0.0.1:{server.getsockname()[1]}"


async def until(holds):
    with trio.fail_after(120):
        while not holds():
            await trio.sleep(0.01)


def own_head(folder, server, node_ip="auto"):
    (folder / ADDRESS_FILE).write_text(f"{OLD}:6400")
    wish = OwnHead(node_ip=node_ip, ray_folder=folder / "ray")
    return partial(open_cluster, wish, folder, f"http://{place_of(server)}")


def test_only_an_ip_address_that_the_machine_lacks_is_gone():
    hosts = ("127.0.0.9", "0.0.0.0", "localhost", "no.such.host.invalid", NEW)
    assert [host for host in hosts if is_address_gone(host)] == [NEW]


async def test_a_head_moves_with_its_files_and_drivers(machine, server, tmp_path, caplog):
    told, pool = [], WorkPool(BatchConsent(), tmp_path)
    async with own_head(tmp_path, server)(told.append) as coming:
        await coming.wait()
        state, old = coming.state, coming.state.cluster.address
        runner = ClusterRunner(state.cluster, "cpu")
        state.add_follower(pool.follow)
        state.add_follower(runner.follow)

        machine.addresses = []
        await until(lambda: state.outage)
        assert pool.begin("warm_up").exception().message.startswith(GONE)
        with pytest.raises(Unavailable, match=GONE):
            runner(int)
        with pytest.raises(Unavailable, match=f"address_gone: {GONE}; Ray starts again"):
            await find_machines(tmp_path, WORKER, None)

        machine.addresses = [NEW]
        await until(lambda: state.takes_work)
        new = old.replace(OLD, NEW)
        assert machine.starts == [OLD, NEW]
        assert (tmp_path / ADDRESS_FILE).read_text() == read_cluster(tmp_path)[0] == new
        assert pool.cluster.address == runner._cluster.address == new
    assert f"aios worker attach {new} " in told[-1].text
    assert caplog.text.count(GONE) == 1
    assert f"Ray moves from {old} to {new}: attach your machines anew" in caplog.text


async def test_a_head_is_closed_unless_its_owner_opens_it(machine, server, tmp_path, caplog):
    """Also if it has a route to other machines, and an address from an earlier release."""
    machine.addresses, told = [NEW, OLD], []
    async with own_head(tmp_path, server, node_ip=None)(told.append) as coming:
        await coming.wait()
    assert machine.starts == [LOOPBACK_HOST]
    assert "to add one, start again with --node-ip auto" in told[0].text
    assert "is closed; attached machines need --node-ip" in caplog.text


async def test_a_head_keeps_an_address_that_it_still_has(machine, server, tmp_path):
    async with own_head(tmp_path, server)() as coming:
        await coming.wait()
        machine.addresses, machine.is_ray_running = [NEW, OLD], False
        await until(lambda: len(machine.starts) == 2)
    assert machine.starts == [OLD, OLD]


async def test_a_head_takes_loopback_if_it_reaches_its_node_without_ipv4(machine, server, tmp_path):
    server.listen()
    async with own_head(tmp_path, server)() as coming:
        await coming.wait()
        machine.addresses = []
        await until(lambda: len(machine.starts) == 2)
    assert machine.starts == [OLD, LOOPBACK_HOST]


async def test_a_named_address_is_awaited(machine, server, tmp_path, caplog):
    async with own_head(tmp_path, server, node_ip=OLD)() as coming:
        await coming.wait()
        machine.addresses = [NEW]
        await until(lambda: coming.state.outage)
        await trio.sleep(0.2)  # Many turns, in which it must not start.
        assert coming.state.outage.message.startswith(f"{GONE}; Ray waits for it, since you have")
        assert machine.starts == [OLD]
        machine.addresses = [NEW, OLD]
        await until(lambda: coming.state.takes_work)
    assert machine.starts == [OLD, OLD]
    assert caplog.text.count(GONE) == 1


@pytest.mark.parametrize("addresses", [[NEW], [NEW, OLD]])
async def test_an_attached_machine_joins_with_the_address_that_leads_to_the_head(
    machine, tmp_path, monkeypatch, addresses
):
    monkeypatch.setattr("compute.cluster.raylet.check_protection", lambda *_: None)
    ensure_token(token := tmp_path / "token")
    config, told = RayletConfig(tmp_path / "ray", OLD, token, tmp_path / "log"), []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(run_attached, config, "head:6400", told.append, may_move=True))
        await until(lambda: told)
        # While it has the old address, Ray ends only because the head cannot reach that.
        machine.addresses, machine.is_ray_running = addresses, OLD not in addresses
        await until(lambda: len(told) == 2)
        nursery.cancel_scope.cancel()
    assert machine.starts == [OLD, NEW]
    assert told[1].text.startswith(f"joined head:6400 as {NEW} after")


async def test_a_contributor_of_an_operator_moves_with_its_actor(machine, tmp_path, monkeypatch):
    async def join(config, *_):
        actors.append(config.node_ip)

    async def close():
        pass

    monkeypatch.setattr("compute.cluster.raylet.check_protection", lambda *_: None)
    monkeypatch.setattr(worker, "_join", join)
    monkeypatch.setattr(worker, "default_answers", lambda _: None)
    monkeypatch.setattr(worker, "warn_of_unpaid", lambda _: None)
    monkeypatch.setattr(worker, "check_own_address", lambda _: None)
    ensure_token(token := tmp_path / "token")
    actors, pool = [], WorkPool(BatchConsent(), tmp_path)
    site = SimpleNamespace(
        name="carol",
        key=SimpleNamespace(address=WORKER),
        agent=SimpleNamespace(folder=tmp_path, pool=pool),
        config=SimpleNamespace(folder=tmp_path, batches=None, is_registered=False, checks_orders=0),
        origins=(),
        orders=SimpleNamespace(aclose=close),
        tell=ignore_progress,
    )
    machine.addresses = ["192.0.2.6"]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.work_over_ray, site, OperatorCluster("head:6400", token))
        await until(lambda: actors)
        machine.addresses = [NEW]
        await until(lambda: len(actors) == 2)
        nursery.cancel_scope.cancel()
    assert machine.starts == actors == ["192.0.2.6", NEW]
    assert pool.machine == JoinedMachine(NEW, "carol")


def test_a_gateway_names_the_address_that_is_gone(server, tmp_path, monkeypatch, caplog):
    def stop(_seconds):
        raise InterruptedError

    monkeypatch.setattr(gateway, "time", SimpleNamespace(sleep=stop))
    ensure_token(token := tmp_path / "token")
    with pytest.raises(InterruptedError):
        gateway._wait_for_head(place_of(server), NEW, token)
    assert f"no longer has the address {NEW}, which is compute.node_ip" in caplog.text


async def test_a_cluster_of_the_user_is_watched(server, tmp_path, monkeypatch):
    async def ask_head(*_):
        return [{"host": socket.gethostname(), "is_on": is_on}, {"host": "other", "is_on": True}]

    def is_down(code):
        return until(lambda: state.outage and state.outage.code == code)

    monkeypatch.setattr(cluster_watch, "LOOK_S", 0.01)
    monkeypatch.setattr(cluster_watch, "LISTING_S", 0)
    monkeypatch.setattr(cluster_watch, "ask_head", ask_head)
    wish, is_on = OwnCluster(place_of(server)), True
    async with open_cluster(wish, tmp_path, f"http://{place_of(server)}") as coming:
        state = coming.state
        await is_down("head_unreachable")
        server.listen(4096)
        await until(lambda: state.takes_work)
        is_on = False
        await is_down("ray_failed")
        assert "this machine has left" in state.outage.message
        monkeypatch.setattr(cluster_watch, "is_address_gone", lambda _: True)
        await is_down("address_gone")


async def test_a_ray_that_fails_again_and_again_gets_work_ever_later(tmp_path, mock_clock):
    def fail_and_return():
        state.note_down(Unavailable("ray_failed", "killed"))
        assert not state.takes_work
        state.note_up(state.cluster)
        begun_s = trio.current_time()
        while not state.takes_work:
            mock_clock.jump(1)
        return trio.current_time() - begun_s

    state = ClusterState(tmp_path, OwnCluster("head:6400"))
    assert [fail_and_return() for _ in range(3)] == [0, PROBATION_S, 2 * PROBATION_S]
    assert [fail_and_return() for _ in range(9)][-2:] == [PROBATION_S_MAX] * 2
    mock_clock.jump(PROBATION_S_MAX)
    assert fail_and_return() == 0
