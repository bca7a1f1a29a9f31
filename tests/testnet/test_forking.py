"""Forked services import once, and are otherwise like those that start by themselves."""

import json
import os
import signal
from contextlib import asynccontextmanager

import trio

from p2p_aios.system.children import child_environment, python_command
from testnet.ensemble.forking import start_services
from testnet.ensemble.processes import command_of, find_processes, read_process
from testnet.ensemble.service import ServiceProcess, ServiceSpec, stop_services

HEAVY = "import numpy.random\nopen('imports', 'a').write('x')\n"
PROGRAM = """
import heavy, json, numpy, os, random, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
drawn = [random.random(), numpy.random.random()]
print(json.dumps([sys.argv[1:], os.environ["AIOS_TESTNET_SERVICE"], drawn, "begun"]), flush=True)
time.sleep(600)
"""


@asynccontextmanager
async def running(folder, preload):
    (folder / "heavy.py").write_text(HEAVY)
    (folder / "program.py").write_text(PROGRAM)
    testnet, variables = os.urandom(8).hex(), child_environment() | {"PYTHONPATH": str(folder)}
    services = []
    for name in ("a", "a-longer-name"):
        argv = python_command("program", f"größe {name}" * 50)
        spec = ServiceSpec(name, argv, folder / f"{name}.log", folder, variables, preload=preload)
        services.append(ServiceProcess(spec, testnet, lambda: None))
    async with trio.open_nursery() as nursery:
        await start_services(testnet, services, lambda service: nursery.start_soon(service.run))
        try:
            yield testnet, services
        finally:
            await stop_services(services)
    assert not find_processes(testnet)


async def until(holds):
    with trio.fail_after(60):
        while not holds():
            await trio.sleep(0.02)


async def test_forks_share_imports_and_nothing_else(tmp_path):
    async with running(tmp_path, ("heavy", "not_installed")) as (testnet, services):
        await until(lambda: all(service.has_said("begun") for service in services))
        assert (tmp_path / "imports").read_text() == "x"
        numbers = set()
        for service in services:
            spec, row = service.spec, read_process(service.process.pid)
            arguments, name, drawn, _ = json.loads(spec.log.read_text())
            assert (arguments, name) == ([spec.argv[-1]], spec.name)
            assert (row.parent, row.is_leader) == (os.getpid(), True)
            assert command_of(row.id.pid) == spec.argv
            assert [found.id for found in find_processes(testnet, name)] == [row.id]
            numbers.update(drawn)
        assert len(numbers) == 4

        killed, other = services
        os.kill(killed.process.pid, signal.SIGKILL)
        await until(lambda: killed.restarts and killed.has_said("begun"))
        assert (killed.exit_status, other.restarts) == (-signal.SIGKILL, 0)
        assert (tmp_path / "imports").read_text() == "xx"
    assert other.exit_status == 7


async def test_services_start_by_themselves_if_the_launcher_fails(tmp_path):
    (tmp_path / "broken.py").write_text("raise MemoryError")
    async with running(tmp_path, ("broken",)) as (_, services):
        await until(lambda: all(service.has_said("begun") for service in services))
    assert (tmp_path / "imports").read_text() == "xx"


async def test_forks_end_if_they_are_stopped_at_once(tmp_path):
    async with running(tmp_path, ("heavy",)) as (_, services):
        pass
    assert all(service.exit_status in (7, -signal.SIGTERM) for service in services)


async def test_the_thread_of_arrow_draws_no_warning(tmp_path, capfd):
    async with running(tmp_path, ("heavy", "pyarrow")):
        assert "fork" not in capfd.readouterr().err
