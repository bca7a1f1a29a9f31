"""The RPC of a node in this very process, where a test runs several of them."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

import trio

from p2p_aios.node.config import NodeConfig
from p2p_aios.node.metrics import Metrics
from p2p_aios.node.parts import Parts
from p2p_aios.node.program import NodeProgram
from p2p_aios.node.serving.running import LocalNode
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.hosting import host_rpc
from p2p_aios.rpc.http.listening import open_listeners, url_of
from p2p_aios.units import Height


class RpcHere:
    """What `RpcProcess` is to a real node."""

    def __init__(self, config: NodeConfig, program: NodeProgram, nursery: trio.Nursery) -> None:
        self._host = partial(host_rpc, rulebook=program.rulebook)
        self._config = RpcConfig(*config.rpc.address, config.rpc.token, config.rpc.limits)
        self._nursery = nursery
        self.tell_final: Callable[[Height], None] = lambda _: None

    async def begin(self, parts: Parts, metrics: Metrics) -> str:
        listeners = await open_listeners(self._config)
        node, snapshot = LocalNode(parts, metrics), parts.chain.snapshot
        self.tell_final = await self._nursery.start(
            self._host, snapshot, node, self._config, listeners
        )
        return url_of(self._config, listeners)


@asynccontextmanager
async def open_rpc_here(config: NodeConfig, program: NodeProgram) -> AsyncIterator[RpcHere]:
    async with trio.open_nursery() as nursery:
        yield RpcHere(config, program, nursery)
        nursery.cancel_scope.cancel()
