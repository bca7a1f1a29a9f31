"""The program of the RPC process: `python -P -m p2p_aios.node.serving [NICENESS]`.

Standard input is the socket to the node. When the node closes the socket, the process ends.
"""

import logging
import os
import socket
import sys
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.frames import LENGTH_BYTES
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.node.config import LogSection, RpcSection
from p2p_aios.node.logs import configure_logging
from p2p_aios.node.serving.job_child import JobChild
from p2p_aios.node.serving.messages import FRAME_BYTES_MAX, Begin, NodeFrame
from p2p_aios.node.serving.node_link import NodeLink
from p2p_aios.rpc.hosting import host_rpc
from p2p_aios.store.reading import open_reading
from p2p_aios.system.memory import release_regularly
from p2p_aios.system.process import spare_collector

LISTENERS_MAX: Final = 8
NODE_GONE: Final = 0
FAILED: Final = 1

log = logging.getLogger("p2p_aios.node.serving")


def main(rulebook: Rulebook = RULEBOOK) -> None:
    """Serve until the node ends. Never returns. rulebook: must be that of the node."""
    os.nice(int(sys.argv[1]) if sys.argv[1:] else RpcSection().niceness)
    spare_collector()
    release_regularly()
    node = socket.socket(fileno=0)
    begin, descriptors = _receive_begin(node)
    configure_logging(LogSection(begin.log_level, begin.log_format))
    try:
        listening = [socket.socket(fileno=each) for each in descriptors]
        trio.run(_serve, begin, node, listening, rulebook)
    except BaseException:
        # Boundary: write the reason to the node's log. The node then starts a new child.
        log.exception("the RPC process failed")
        sys.stderr.flush()
        os._exit(FAILED)


def _receive_begin(node: socket.socket) -> tuple[Begin, list[int]]:
    """Receive the first frame and the listening sockets. Ends the process if the node has ended."""
    head, descriptors, _, _ = socket.recv_fds(node, LENGTH_BYTES, LISTENERS_MAX)
    frame = bytearray()
    while len(head) == LENGTH_BYTES and len(frame) < int.from_bytes(head, "big"):
        piece = node.recv(int.from_bytes(head, "big") - len(frame))
        if not piece:
            break
        frame += piece
    if not frame:
        os._exit(NODE_GONE)
    return schema.decode_as(NodeFrame, bytes(frame), FRAME_BYTES_MAX), descriptors


async def _serve(
    begin: Begin, node: socket.socket, listening: list[socket.socket], rulebook: Rulebook
) -> None:
    node.setblocking(False)
    stream = trio.SocketStream(trio.socket.from_stdlib_socket(node))
    link = NodeLink(stream, Path(begin.blobs), begin.rounds)
    listeners = [trio.SocketListener(trio.socket.from_stdlib_socket(each)) for each in listening]
    store = open_reading(Path(begin.chain))
    async with trio.open_nursery() as nursery:
        history = None if begin.history is None else Path(begin.history)
        jobs = None if begin.jobs is None else JobChild(begin.jobs)
        if jobs is not None:
            nursery.start_soon(jobs.run)
        host = partial(host_rpc, rulebook=rulebook, history=history, jobs=jobs)
        on_final = await nursery.start(host, store.snapshot, link, begin.rpc, listeners)
        log.info("rpc process=%d serves", os.getpid())
        await link.run(on_final)
        # End immediately, to free the port. There is nothing to clean up.
        os._exit(NODE_GONE)


if __name__ == "__main__":
    main()
