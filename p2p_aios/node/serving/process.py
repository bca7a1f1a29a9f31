"""Starts the process that serves the RPC, and keeps it running on the same port."""

import logging
import socket
import subprocess
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.frames import encode_frame
from p2p_aios.errors import Invalid
from p2p_aios.node.config import NodeConfig, RpcSection
from p2p_aios.node.metrics import Metrics
from p2p_aios.node.parts import Parts
from p2p_aios.node.program import NodeProgram
from p2p_aios.node.serving.child_link import ChildLink
from p2p_aios.node.serving.job_child import note_clean_stop
from p2p_aios.node.serving.messages import Begin, NodeFrame
from p2p_aios.node.serving.running import LocalNode
from p2p_aios.node.serving.settings import job_settings_of, rpc_config_of
from p2p_aios.node.supervision import Supervisor
from p2p_aios.rpc.http.listening import open_listeners, url_of
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.units import Height

log = logging.getLogger(__name__)


@asynccontextmanager
async def open_rpc_process(config: NodeConfig, program: NodeProgram) -> AsyncIterator["RpcProcess"]:
    """Keep a child running until the context ends.

    The child starts immediately and loads its code while the node opens its parts. It serves only
    after `begin`.
    """
    process = RpcProcess(config, program)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(process.supervise)
        try:
            yield process
        finally:
            nursery.cancel_scope.cancel()


class RpcProcess:
    """The node's view of the process."""

    def __init__(self, config: NodeConfig, program: NodeProgram) -> None:
        self._config = config
        self._command = python_command(program.rpc_module)
        if config.rpc.niceness != RpcSection().niceness:
            self._command += (str(config.rpc.niceness),)
        self._supervisor = Supervisor("RPC process", self._start, self._serve)
        self._socket: socket.socket | None = None
        self._begun = trio.Event()
        self._parts: Parts
        self._node: LocalNode
        self._first_frame: bytes
        self._listeners: Sequence[trio.SocketListener]
        self._link: ChildLink | None = None

    async def begin(self, parts: Parts, metrics: Metrics) -> str:
        """Start to serve `parts`. Returns the base URL.

        The port stays open if the child ends and is started again.

        Raises as `open_listeners`.
        """
        config = rpc_config_of(self._config)
        self._listeners = await open_listeners(config)
        self._parts, self._node = parts, LocalNode(parts, metrics)
        begin = Begin(
            str(parts.chain.store.folder),
            str(parts.blobs.store.root),
            str(self._config.node.data / "history") if self._config.rpc.history else None,
            config,
            self._config.log.level,
            self._config.log.format,
            job_settings_of(self._config, *self._listeners[0].socket.getsockname()[:2]),
            parts.rounds.settings,
        )
        self._first_frame = encode_frame(schema.encode_as(NodeFrame, begin))
        self._begun.set()
        return url_of(config, self._listeners)

    def tell_final(self, height: Height) -> None:
        """Blocks up to `height` are on disk."""
        if self._link is not None:
            self._link.tell_final(height)

    async def supervise(self) -> None:
        """Run a child, and start it again whenever it ends. `open_rpc_process` calls this."""
        await self._supervisor.run()

    async def _start(self) -> trio.Process:
        ours, theirs = socket.socketpair()
        with theirs:
            self._socket = ours
            # The child has its own process group, so that Ctrl-C in a terminal does not reach it.
            # It ends when the socket closes. But it stays in the session of the node. Otherwise its
            # lower priority would have no effect compared with the node.
            return await trio.lowlevel.open_process(  # type: ignore[call-overload,no-any-return]
                list(self._command),
                stdin=theirs,
                stdout=subprocess.DEVNULL,
                env=public_environment(),
                process_group=0,
            )

    async def _serve(self, _process: trio.Process) -> None:
        assert self._socket is not None
        ours, self._socket = self._socket, None
        with ours:
            await self._begun.wait()
            await trio.to_thread.run_sync(self._clean_up)
            try:
                # The first frame goes over the socket, so no secret is on the command line.
                descriptors = [listener.socket.fileno() for listener in self._listeners]
                socket.send_fds(ours, [self._first_frame], descriptors)
            except OSError as error:
                log.error("the RPC process did not start: %s", error)
                return
            ours.setblocking(False)
            await self._answer(trio.SocketStream(trio.socket.from_stdlib_socket(ours)))

    async def _answer(self, stream: trio.SocketStream) -> None:
        self._link = ChildLink(stream, self._node, self._parts.transactions.mempool)
        try:
            await self._link.run()
        except* Invalid as faults:
            log.error("the RPC process broke the protocol: %s", faults.exceptions[0])
        finally:
            self._link = None
            note_clean_stop(self._config.node.data / "jobs")

    def _clean_up(self) -> None:
        """Remove what the previous child has left: its reader slots in LMDB, and partial blobs."""
        self._parts.chain.store.forget_dead_readers()
        self._parts.blobs.store.clear_uploads()
