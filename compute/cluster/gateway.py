"""The compute gateway: `python -m compute.cluster.gateway [RAY_ADDRESS NODE_IP TOKEN_FILE]`.

A child process of the node that holds the Ray driver, because a driver stalls and kills the process
it lives in. Frames come in on standard input and go out on what was standard output; everything
else that anybody prints goes to standard error. It ends when standard input does, and when the
cluster is lost: its supervisor starts it again and it waits until the head is there.

Without arguments, it does not use Ray: it calculates in its own process, and has no contributors.
"""

import asyncio
import logging
import os
import queue
import sys
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from compute.cluster.admission import check_protection
from compute.cluster.encryption import is_encrypted, secure_driver
from compute.cluster.environment import check_token, is_listening, read_token, set_environment
from compute.cluster.lean_ray import import_ray
from compute.cluster.parent_watch import NICENESS
from compute.cluster.raylog import find_mismatch
from p2p_aios.codec import schema
from p2p_aios.codec.frames import LENGTH_BYTES, encode_frame
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.system.addresses import describe_gone, is_address_gone
from p2p_aios.system.memory import release_regularly
from p2p_aios.system.process import ONE_THREAD, collect_rarely
from p2p_aios.system.terminal import PlainFormatter, start_log
from p2p_aios.types.gateway import (
    BLOB_BYTES_MAX,
    BLOBS_PER_ANSWER_MAX,
    FRAME_BYTES_MAX,
    Answer,
    Answered,
    Call,
    FurtherPlaces,
    GatewayCall,
    GatewayFrame,
    Handlers,
    StoreBlobs,
    Up,
    WorkRequest,
    failure_of,
    length_of,
)
from p2p_aios.units import Millis

if TYPE_CHECKING:
    from compute.cluster.requests import ClusterHandler, GatewayBackend

CALLS_MAX: Final = 256
"""Calls in progress; further ones are refused."""
QUEUE_FRAMES_MAX: Final = 512
WATCH_S: Final = 2.0
WAIT_S: Final = 0.2
"""Pause between looks for the head."""
NODE_GONE: Final = 0
CLUSTER_LOST: Final = 11
FRAME_BROKEN: Final = 12
NODE_STALLED: Final = 13
NO_CLUSTER: Final = 14
"""Exit codes."""

log = logging.getLogger("compute.cluster.gateway")

ByteQueue = queue.Queue[bytes]


def main(
    arguments: list[str], more: "Mapping[type[WorkRequest], ClusterHandler] | None" = None
) -> None:
    """Serve until an end; never returns. `more`: handlers besides the default ones."""
    begun = time.monotonic()
    collect_rarely()
    release_regularly()
    frames_out = os.dup(1)
    os.dup2(2, 1)
    start_log(PlainFormatter("%(asctime)s %(name)s %(message)s"))
    incoming: ByteQueue = queue.Queue(QUEUE_FRAMES_MAX)
    outgoing: ByteQueue = queue.Queue(QUEUE_FRAMES_MAX)
    threading.Thread(target=_read_frames, args=(incoming,), daemon=True).start()
    threading.Thread(target=_write_frames, args=(frames_out, outgoing), daemon=True).start()
    backend = _connect(arguments, more or {}) if arguments else _stay_local(more or {})
    up = Up(Millis(round((time.monotonic() - begun) * 1000)))
    outgoing.put(schema.encode_as(GatewayFrame, up))
    asyncio.run(_serve(backend, incoming, outgoing))


def _wait_for_head(address: str, node_ip: str, token_file: Path) -> None:
    told = ""
    while True:
        try:
            check_token(token_file)
            if is_listening(address):
                check_protection(address, token_file)
                return
            why = f"no Ray head answers at {address}"
        except AiosError as error:
            why = str(error)
        why = _name_cause(why, node_ip)
        if why != told:
            log.warning("%s", why)
        told = why
        time.sleep(WAIT_S)


def _name_cause(failure: str, node_ip: str) -> str:
    if is_address_gone(node_ip):
        return f"{failure}; {describe_gone(node_ip)}, which is compute.node_ip"
    return failure


def _stay_local(more: "Mapping[type[WorkRequest], ClusterHandler]") -> "GatewayBackend":
    """Calculate as the processes of Ray do: with one thread for matrices, and a low priority."""
    os.nice(NICENESS)
    os.environ.update(ONE_THREAD)
    # Imported here: numpy reads the environment.
    from compute.cluster.local import LocalBackend
    from compute.cluster.requests import HANDLERS, WARM_UPS

    return LocalBackend(Handlers({**HANDLERS, **more}), WARM_UPS)


def _connect(
    arguments: list[str], more: "Mapping[type[WorkRequest], ClusterHandler]"
) -> "GatewayBackend":
    address, node_ip, token_file = arguments
    set_environment(os.environ, Path(token_file))
    if is_encrypted(address):
        # Ray needs its certificate when it is loaded, and the token may still be missing.
        _wait_for_head(address, node_ip, Path(token_file))
        secure_driver(read_token(Path(token_file)), node_ip)
    import_ray()
    # Imported here: they read the environment, and take a second.
    from compute.cluster.calls import Cluster
    from compute.cluster.driver import open_driver
    from compute.cluster.requests import HANDLERS, WARM_UPS

    if not is_encrypted(address):
        _wait_for_head(address, node_ip, Path(token_file))
    try:
        open_driver(address, node_ip, is_own_source=True)
        return Cluster(Handlers({**HANDLERS, **more}), WARM_UPS)
    except Exception as error:  # noqa: BLE001 - boundary: ray raises many kinds; the supervisor tries again
        why = _name_cause(str(find_mismatch(str(error)) or error), node_ip)
        log.error("cannot join the cluster at %s: %s", address, why)
        os._exit(NO_CLUSTER)


async def _serve(backend: "GatewayBackend", incoming: ByteQueue, outgoing: ByteQueue) -> None:
    calls: set[asyncio.Task[None]] = set()
    calls.add(asyncio.create_task(_watch(backend, outgoing)))
    while True:
        frame = await asyncio.to_thread(incoming.get)
        try:
            call = await _decode(frame)
        except Invalid as error:
            log.error("a frame of the node is broken: %s", error)
            os._exit(FRAME_BROKEN)
        if len(calls) >= CALLS_MAX:
            busy = Unavailable("gateway_busy", f"{CALLS_MAX} calls are in progress")
            _send(outgoing, _encode_failure(call, busy))
            continue
        task = asyncio.create_task(_answer(backend, call, outgoing))
        calls.add(task)
        task.add_done_callback(calls.discard)


async def _decode(frame: bytes) -> Call | StoreBlobs:
    call: Call | StoreBlobs = await asyncio.to_thread(
        schema.decode_as, GatewayCall, frame, FRAME_BYTES_MAX
    )
    return call


async def _answer(backend: "GatewayBackend", call: Call | StoreBlobs, outgoing: ByteQueue) -> None:
    try:
        frame = encode_answer(call.id, await backend.handle(call))
    except AiosError as error:
        frame = _encode_failure(call, error)
    except Exception as error:  # boundary: one call's failure must not end the others
        log.exception("a call failed")
        failed = Unavailable("compute_failed", f"the call failed: {type(error).__name__}")
        frame = _encode_failure(call, failed)
    _send(outgoing, frame)


def encode_answer(id: int, answered: Answered[Any]) -> bytes:
    """The frame with the answer.

    Contributors may answer anything, and the node ends a gateway that breaks the protocol. So this
    raises Unavailable(`compute_failed`) for what does not fit into a frame.
    """
    blobs = answered.blobs
    if len(blobs) <= BLOBS_PER_ANSWER_MAX and all(
        type(blob) is bytes and len(blob) <= BLOB_BYTES_MAX for blob in blobs
    ):
        frame = schema.encode_as(GatewayFrame, Answer(id, answered.answer, blobs))
        if len(frame) <= FRAME_BYTES_MAX:
            return frame
    raise Unavailable("compute_failed", "the answer is larger than a frame")


def _encode_failure(call: Call | StoreBlobs, error: AiosError) -> bytes:
    return schema.encode_as(GatewayFrame, failure_of(call.id, error))


async def _watch(backend: "GatewayBackend", outgoing: ByteQueue) -> None:
    told = FurtherPlaces(0)
    try:
        while await backend.is_connected():
            if backend.further_places != told.count:
                told = FurtherPlaces(backend.further_places)
                _send(outgoing, schema.encode_as(GatewayFrame, told))
            await asyncio.sleep(WATCH_S)
    finally:
        log.error("the cluster is lost")
        os._exit(CLUSTER_LOST)


def _send(outgoing: ByteQueue, frame: bytes) -> None:
    try:
        outgoing.put_nowait(frame)
    except queue.Full:
        log.error("the node reads no frames")
        os._exit(NODE_STALLED)


def _read_frames(incoming: ByteQueue) -> None:
    """Thread: whole frames from standard input; its end is ours."""
    with os.fdopen(0, "rb", buffering=1 << 16, closefd=False) as stream:
        while True:
            head = stream.read(LENGTH_BYTES)
            if len(head) < LENGTH_BYTES:
                os._exit(NODE_GONE)
            try:
                length = length_of(head)
            except Invalid as error:
                log.error("%s", error)
                os._exit(FRAME_BROKEN)
            frame = stream.read(length)
            if len(frame) < length:
                os._exit(NODE_GONE)
            incoming.put(frame)


def _write_frames(descriptor: int, outgoing: ByteQueue) -> None:
    """Thread: frames to the node; a closed pipe is our end."""
    while True:
        data = memoryview(encode_frame(outgoing.get()))
        try:
            while data:
                data = data[os.write(descriptor, data) :]
        except OSError:
            os._exit(NODE_GONE)


if __name__ == "__main__":
    main(sys.argv[1:])
