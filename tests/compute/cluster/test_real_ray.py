"""The clusters that AIOS starts and joins, as somebody who knows Ray uses them."""

import json
import os
import select
import shutil
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import httpx
import psutil
import pytest
import trio

from compute.cluster.admission import check_admission, check_own_cluster
from compute.cluster.environment import ensure_token, short_folder
from compute.cluster.leftovers import processes_of
from compute.cluster.ports import MACHINE_PORTS
from compute.cluster.ray_files import logs_of
from compute.contributor.standalone.own_cluster import ClusterRunner, OwnCluster
from compute.contributor.standalone.own_head import OwnHead, open_cluster
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.children import python_command
from p2p_aios.system.cores import count_cores
from testnet.folder.ports import choose_ports

pytestmark = pytest.mark.large

WORKER = python_command("p2p_aios.cli.worker.commands")
PROGRAM = """
import json, os, ray
ray.init(log_to_driver=False)
task, found = ray.remote(lambda: os.environ.get("A")), {}
for node in ray.nodes():
    role = node["Labels"]["aios.io/role"]
    there = task.options(runtime_env={"env_vars": {"A": "1"}}, label_selector=node["Labels"])
    try:
        found[role] = ray.get(there.remote()), node["Resources"]["CPU"]
    except ray.exceptions.RuntimeEnvSetupError as error:
        found[role] = str(error), ray.get(task.remote())
print(json.dumps(found))
"""


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("RAY_AUTH_TOKEN", "RAY_AUTH_TOKEN_PATH"):
        monkeypatch.delenv(name, raising=False)


@contextmanager
def running(*command, **variables):
    """Gives a function that waits for some words, and returns the lines up to them."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, env=os.environ | variables, text=True, **pipes) as process:

        def until(words):
            told = ""
            while words not in told:
                line = process.stdout.readline()
                assert line, told
                told += line
            return told

        try:
            yield until
        finally:
            process.terminate()


def as_user(address, token_file, *arguments):
    variables = {
        "RAY_ADDRESS": address,
        "RAY_AUTH_MODE": "token",
        "RAY_AUTH_TOKEN_PATH": str(token_file),
        "RAY_ENABLE_UV_RUN_RUNTIME_ENV": "0",
    }
    command = [sys.executable, *arguments]
    return subprocess.check_output(command, env=os.environ | variables, text=True)


def listeners(folder):
    found = set()
    for pid in processes_of(folder):
        with suppress(psutil.NoSuchProcess):
            sockets = psutil.Process(pid).net_connections("tcp")
            found |= {each.laddr for each in sockets if each.status == "LISTEN"}
    return found


async def test_a_worker_starts_real_ray_to_which_its_machines_come_back(tmp_path, monkeypatch):
    wish, copy = OwnHead(), tmp_path / "copy"
    with ExitStack() as stack:
        async with open_cluster(wish, tmp_path, "http://127.0.0.1:9") as first:
            await first.wait()
            address, token = first.state.cluster.address, first.state.cluster.token_file
            named = json.loads((tmp_path / "cluster.json").read_text())
            assert named == {"address": address, "token_file": str(token)}
            attach = (*WORKER, "attach", address, "--token-file", copy, "--cpus", "3")
            copy.write_text("wrong")
            with running(*attach) as until:
                until(f"[ray_token_refused]: the head at {address} has another token")
            copy.write_text(token.read_text() + "\n")
            copy.chmod(0o644)
            until = stack.enter_context(running(*attach))
            until("with 3 cores")
            assert copy.stat().st_mode & 0o777 == 0o600

            found = json.loads(as_user(address, token, "-c", PROGRAM))
            assert found == {"head": ["1", count_cores()], "owner": ["1", 3]}
            while "CPU" not in as_user(address, token, "-m", "ray.scripts.scripts", "status"):
                time.sleep(1)
            ports = {port for _, port in listeners(short_folder(tmp_path))}
            hosts = {host.removeprefix("::ffff:") for host, _ in listeners(short_folder(tmp_path))}
            assert hosts == {"127.0.0.1", "127.0.0.2"}, "it reaches its node over loopback"
            assert ports - set(MACHINE_PORTS) == {int(address.partition(":")[2])}

            with pytest.raises(Unavailable, match="ray_token_missing"):
                check_admission(address, None)
            monkeypatch.setenv("RAY_AUTH_TOKEN", token.read_text())
            runner = stack.enter_context(closing(ClusterRunner(OwnCluster(address), "cpu")))
            assert runner(int) == 0
        assert not (tmp_path / "cluster.json").exists()
        until(f"the head at {address} has stopped")
        async with open_cluster(wish, tmp_path, "http://127.0.0.1:9") as second:
            assert second.state.cluster == first.state.cluster
            await trio.to_thread.run_sync(until, "joined")


def test_a_cluster_without_authentication_is_refused(tmp_path):
    port, agent = choose_ports(2)
    address, token = f"127.0.0.2:{port}", tmp_path / "token"
    ensure_token(token)
    # Ray's own command would ask the metadata services of clouds.
    start = python_command(
        *("compute.cluster.ray_start", "--head", "--block", f"--port={port}", "--no-monitor"),
        *("--node-ip-address=127.0.0.2", f"--runtime-env-agent-port={agent}", "--num-cpus=1"),
        *(
            f"--temp-dir={short_folder(tmp_path)}/r",
            "--disable-usage-stats",
            "--node-name=127.0.0.2",
        ),
    )
    watched = python_command("compute.cluster.parent_watch", "", "--", *start)
    with running(*watched, RAY_AUTH_MODE="disabled") as until:
        until("Ray runtime started")
        for given in (None, token):
            with pytest.raises(Invalid, match=r"ray_unprotected.*RAY_AUTH_MODE=token"):
                check_own_cluster(address, given)
        with (
            pytest.raises(Unavailable, match=r"ray_failed.*ray_unprotected"),
            closing(ClusterRunner(OwnCluster(address, token), "cpu")) as runner,
        ):
            list(runner.map(len, [b"rows"]))
        with running(*WORKER, "attach", address, "--token-file", token) as refused:
            refused("[ray_unprotected]")
    shutil.rmtree(short_folder(tmp_path))


@contextmanager
def head(*options, **variables):
    """Gives what `aios worker head` tells, and its folder."""
    folder, address = short_folder(Path.cwd()), f"127.0.0.2:{choose_ports(1)[0]}"
    place = ("--address", address, "--token-file", "token", "--ray-folder", folder)
    with running(*WORKER, "head", *place, "--json", *options, **variables) as until:
        yield json.loads(until('"ready"').splitlines()[-1]), folder


def test_the_cluster_of_a_testnet_is_closed_and_survives_a_runtime_env():
    with head(AIOS_RAY_LEAN="1") as (told, folder):
        found = json.loads(as_user(told["address"], told["token_file"], "-c", PROGRAM))
        assert "runs no task with a runtime_env" in found["head"][0]
        hosts = {host.removeprefix("::ffff:") for host, _ in listeners(folder)}
        assert hosts == {"127.0.0.1", "127.0.0.2"}
        logs = "".join(path.read_text() for path in logs_of(folder).glob("gcs_server.out*"))
        assert logs.count("Gcs Debug state") == 1, "the head dumps its state only at the start"


def test_the_dashboard_is_on_loopback_needs_the_token_and_calls_nobody():
    pytest.importorskip("aiohttp_cors")
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        outward = {"http_proxy": url, "https_proxy": url, "no_proxy": "127.0.0.1,127.0.0.2"}
        with (
            head("--dashboard", **outward) as (told, folder),
            httpx.Client(base_url=told["dashboard"], trust_env=False, timeout=120) as client,
        ):
            assert client.get("/api/v0/nodes").status_code == 401
            client.headers["Authorization"] = f"Bearer {Path('token').read_text()}"
            assert "ALIVE" in client.get("/api/v0/nodes").text
            assert not client.get("/usage_stats_enabled").json()["data"]["usageStatsEnabled"]
            known = {*MACHINE_PORTS, int(told["address"].partition(":")[2])}
            others = {place for place in listeners(folder) if place.port not in known}
            assert others == {("127.0.0.1", client.base_url.port)}
        calls = []
        while select.select([proxy], [], [], 0)[0]:
            with proxy.accept()[0] as caller:
                calls.append(caller.recv(80))
        assert not calls, set(calls)
