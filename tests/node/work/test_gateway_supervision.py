"""The node's end of the gateway against children that die, stall and lie."""

import os
import subprocess
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.node import supervision
from p2p_aios.node.work import gateway as module
from p2p_aios.node.work.gateway import Gateway, GatewayConfig, Inputs, LoadBlob, open_gateway
from p2p_aios.node.work.gateway_child import INLINE_BYTES_MAX
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import Answered, Done, Ping, Signed, Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.learning_work import RevealRound
from p2p_aios.units import Address, Amount, Cid, Hash, Height

VILLAIN = Path(__file__).parent.parent / "gateway_villain.py"
WORKER = Address(b"w" * 20)
TERMS = Terms(Hash(bytes(32)), 0, Amount(1), Height(1))
REVEAL = RevealRound(WORKER, TERMS, Hash(bytes(32)), 0, cid_of(b""))


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Between one child's end and the next one's start."""
    monkeypatch.setattr(supervision, "PAUSE_S", 0.01)


def config_for(mood: str, folder: Path) -> GatewayConfig:
    command = (sys.executable, str(VILLAIN), mood)
    return GatewayConfig(folder / "log", command=command)


@asynccontextmanager
async def open_up(mood: str, folder: Path) -> AsyncIterator[Gateway]:
    async with open_gateway(config_for(mood, folder)) as gateway:
        with trio.fail_after(30):
            await gateway.wait_up()
        yield gateway


def job_for(*inputs: bytes) -> RunJob:
    cids = tuple(map(cid_of, inputs))
    return RunJob(WORKER, TERMS, Hash(bytes(32)), 0, JobKind.EVALUATE, cids, b"")


def load_from(*blobs: bytes) -> LoadBlob:
    held = {cid_of(blob): blob for blob in blobs}

    async def load(cid: Cid) -> bytes:
        await trio.lowlevel.checkpoint()
        if cid not in held:
            raise Unavailable("blob_absent", "nobody has it", Trait.UNSERVED)
        return held[cid]

    return load


async def run_job(gateway: Gateway, load: LoadBlob, *inputs: bytes) -> Answered[Signed]:
    job = job_for(*inputs)
    return await gateway.ask(job, Signed, Inputs(job.inputs, load), worker=WORKER)


async def ping(gateway: Gateway, timeout_s: float = 5.0) -> None:
    await gateway.ask(Ping(), Done, timeout_s=timeout_s)


async def code_of_ping(gateway: Gateway, timeout_s: float = 5.0) -> str:
    with pytest.raises(Unavailable) as caught:
        await ping(gateway, timeout_s)
    return caught.value.code


async def test_calls_are_answered_and_the_child_ends_with_the_block(tmp_path: Path) -> None:
    async with open_up("honest", tmp_path) as gateway:
        await ping(gateway)
        status = gateway.status()
        assert status.is_up
        assert status.restarts == 0
        assert status.pid is not None
        assert status.calls == 1
        assert 0 < status.call_s < 5
    assert not Path(f"/proc/{status.pid}").exists()
    assert await code_of_ping(gateway) == "gateway_down"


async def test_a_dying_child_fails_its_calls_and_is_replaced(tmp_path: Path) -> None:
    async with open_up("dies", tmp_path) as gateway:
        first = gateway.status().pid
        assert await code_of_ping(gateway) == "gateway_down"
        assert await code_of_ping(gateway) == "gateway_down"
        with trio.fail_after(30):
            await gateway.wait_up()
        status = gateway.status()
        assert status.restarts == 1
        assert status.last_exit == 7
        assert status.pid != first


async def test_kill_9_fails_waiting_calls_at_once(tmp_path: Path) -> None:
    async with open_up("silent", tmp_path) as gateway:
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(code_of_ping, gateway, 60.0)
            await trio.sleep(0.2)
            pid = gateway.status().pid
            assert pid is not None
            begun = trio.current_time()
            os.kill(pid, 9)
        assert trio.current_time() - begun < 5
        assert gateway.status().in_flight == 0


async def test_a_silent_child_times_out(tmp_path: Path) -> None:
    async with open_up("silent", tmp_path) as gateway:
        assert await code_of_ping(gateway, 0.1) == "compute_timeout"
        assert gateway.status().restarts == 0


@pytest.mark.parametrize("mood", ["garbage", "oversized"])
async def test_a_child_that_breaks_the_protocol_is_replaced(tmp_path: Path, mood: str) -> None:
    async with open_up(mood, tmp_path) as gateway:
        assert await code_of_ping(gateway) == "gateway_down"
        with trio.fail_after(30):
            await gateway.wait_up()
        assert gateway.status().restarts == 1


async def test_an_answer_to_another_question_is_refused(tmp_path: Path) -> None:
    async with open_up("wrong", tmp_path) as gateway:
        assert await code_of_ping(gateway) == "compute_failed"


async def test_answers_to_nobody_are_ignored(tmp_path: Path) -> None:
    async with open_up("stranger", tmp_path) as gateway:
        await ping(gateway)


async def test_calls_in_flight_are_bounded(tmp_path: Path) -> None:
    async with open_up("silent", tmp_path) as gateway, trio.open_nursery() as nursery:
        for _ in range(module.IN_FLIGHT_MAX):
            nursery.start_soon(code_of_ping, gateway, 60.0)
        with trio.fail_after(30):
            while gateway.status().in_flight < module.IN_FLIGHT_MAX:
                await trio.sleep(0.01)
        assert await code_of_ping(gateway) == "gateway_busy"
        pid = gateway.status().pid
        assert pid is not None
        os.kill(pid, 9)


async def test_blobs_are_sent_once_and_again_when_forgotten(tmp_path: Path) -> None:
    inputs = (b"one", b"two")
    load = load_from(*inputs)
    expected = b"".join(sorted(map(cid_of, inputs)))
    async with open_up("honest", tmp_path) as gateway:
        for _ in range(2):
            assert (await run_job(gateway, load, *inputs)).blobs == (expected,)
    async with open_up("forgetful", tmp_path) as gateway:
        signed = await run_job(gateway, load, *inputs)
        assert b"forgotten once" in signed.blobs[0]


async def test_of_many_calls_at_once_each_blob_is_read_once_and_one_at_a_time(
    tmp_path: Path,
) -> None:
    """A round's base goes to hundreds of contributors: its node must not hold a copy for each."""
    inputs = tuple(b"blob %d" % number for number in range(5))
    load, reading, most, reads = load_from(*inputs), 0, 0, 0

    async def watched(cid: Cid) -> bytes:
        nonlocal reading, most, reads
        reading, reads = reading + 1, reads + 1
        most = max(most, reading)
        await trio.sleep(0.01)
        reading -= 1
        return await load(cid)

    async with open_up("honest", tmp_path) as gateway, trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(run_job, gateway, watched, *inputs)
    assert (most, reads) == (1, len(inputs))


async def test_a_missing_input_is_named(tmp_path: Path) -> None:
    async with open_up("honest", tmp_path) as gateway:
        with pytest.raises(Unavailable) as caught:
            await run_job(gateway, load_from(), b"absent")
        assert caught.value.code == "blob_absent"
        await ping(gateway)


async def test_a_child_that_cannot_be_started_costs_no_more_than_its_calls(tmp_path: Path) -> None:
    """As when the machine has no memory or descriptors left: starting raises OSError."""
    config = replace(config_for("honest", tmp_path), command=(str(tmp_path / "absent"),))
    async with open_gateway(config) as gateway:
        with trio.fail_after(10):
            while not gateway.status().restarts:
                await trio.sleep(0.02)
        assert await code_of_ping(gateway) == "gateway_down"


async def test_who_waits_for_a_child_waits_for_the_next_one_too(tmp_path: Path) -> None:
    flag = tmp_path / "second"
    fails_first = (
        "import pathlib, runpy, sys; flag = pathlib.Path(sys.argv[1]);"
        " flag.exists() or (flag.touch(), sys.exit(1));"
        " sys.argv = [sys.argv[2], 'honest']; runpy.run_path(sys.argv[0], run_name='__main__')"
    )
    command = (sys.executable, "-c", fails_first, str(flag), str(VILLAIN))
    async with open_gateway(replace(config_for("", tmp_path), command=command)) as gateway:
        with trio.fail_after(30):
            await gateway.wait_up()
        await ping(gateway)


async def test_what_opens_keys_stays_out_of_the_childs_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AIOS_PASSPHRASE", "opens the key")
    monkeypatch.setenv("AIOS_TOKEN", "opens the node")
    async with open_up("honest", tmp_path) as gateway:
        environment = Path(f"/proc/{gateway.status().pid}/environ").read_bytes()
    assert b"PATH=" in environment
    assert b"opens the" not in environment


async def test_large_frames_do_not_stall_trio(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They are encoded and decoded in worker threads."""
    blob, loop = os.urandom(1 << 20), threading.current_thread()
    by_loop: list[int] = []
    by_workers: list[int] = []

    def noting(convert: Callable[..., Any]) -> Callable[..., Any]:
        def noted(*arguments: Any) -> Any:
            result = convert(*arguments)
            sizes = [len(each) for each in (result, *arguments) if isinstance(each, bytes)]
            (by_loop if threading.current_thread() is loop else by_workers).append(max(sizes))
            return result

        return noted

    monkeypatch.setattr(schema, "encode_as", noting(schema.encode_as))
    monkeypatch.setattr(schema, "decode_as", noting(schema.decode_as))
    async with open_up("honest", tmp_path) as gateway:
        await run_job(gateway, load_from(blob), blob)
        revealed = await gateway.ask(REVEAL, Signed, worker=WORKER)
        assert len(revealed.blobs[0]) == 32 << 20
    assert max(by_loop) <= INLINE_BYTES_MAX
    assert len([size for size in by_workers if size > INLINE_BYTES_MAX]) == 2


async def test_a_cancelled_call_leaves_the_pipe_whole(tmp_path: Path) -> None:
    blob = os.urandom(8 << 20)
    async with open_up("slow", tmp_path) as gateway:
        with trio.move_on_after(0.05) as call:
            await run_job(gateway, load_from(blob), blob)
        assert call.cancelled_caught
        await ping(gateway)
        assert gateway.status().restarts == 0


def test_the_real_gateway_ends_with_its_standard_input(tmp_path: Path) -> None:
    """Without a head it waits, without a Ray import; but never outlives its node."""
    command = [sys.executable, "-m", "compute.cluster.gateway", "127.0.0.2:1", "127.0.0.2"]
    child = subprocess.Popen(
        [*command, str(tmp_path / "token")],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    try:
        time.sleep(0.5)
        assert child.poll() is None
        assert child.stdin is not None
        child.stdin.close()
        assert child.wait(10) == 0
    finally:
        child.kill()


def test_the_real_gateway_refuses_an_oversized_frame(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "compute.cluster.gateway", "127.0.0.2:1", "127.0.0.2"]
    ended = subprocess.run(
        [*command, str(tmp_path / "token")], input=b"\xff" * 64, capture_output=True, timeout=30
    )
    assert ended.returncode == 12
    assert b"frame_too_large" in ended.stderr
    assert ended.stdout == b""
