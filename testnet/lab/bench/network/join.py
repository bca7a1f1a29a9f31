"""Measure how long a new node takes to join a running chain with a snapshot.

One validator makes blocks, and two more nodes follow it; all three serve the snapshot. The time
runs from the start of `aios node run` until the new node has, by its RPC, a block that the
validator made after the snapshot. It includes the start of Python.

`join_s` is for 100,000 accounts on a young chain. `join_old_s` has 2,016 epochs between the
checkpoint and the snapshot: 14 days, the most that a checkpoint may be old. `join_with_liar_s` has
a fourth peer that sends wrong ranges. `join_tenfold_s` has ten times the accounts. No comparable
program is available as a package.
"""

import json
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.errors import Unavailable, invariant
from p2p_aios.network.identity import address_of, peer_id_of
from p2p_aios.sdk import Client
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.store.chain import ChainStore
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.types.genesis import chain_id
from testnet.folder.ports import choose_ports
from testnet.lab.bench import Measured
from testnet.lab.bench.network.grown_chain import EPOCH_BLOCKS, GrownChain, grow_chain, open_liar
from testnet.lab.bench.usage import peak_memory_mb

ACCOUNTS: Final = 100_000
YOUNG_EPOCHS: Final = 5
OLD_EPOCHS: Final = 2016
SERVERS: Final = 3
JOIN_S_MAX: Final = 900.0
LOOK_S: Final = 0.1


class _Node:
    """The folder of a node, and its process."""

    def __init__(self, folder: Path, chain: GrownChain, peer: KeyPair | None = None) -> None:
        self.folder, self._chain, self._peer = folder, chain, peer or generate_key()
        port, self._rpc_port = choose_ports(2)
        self._listen = f"/ip4/127.0.0.1/tcp/{port}"
        self.address = address_of(self._listen, peer_id_of(self._peer.secret))
        self._process: trio.Process

    def _write(self, peers: Sequence[str]) -> Path:
        folder, is_new = self.folder, not self.folder.exists()
        folder.mkdir(exist_ok=True)
        (folder / "genesis.json").write_text(json.dumps(schema.to_json(self._chain.genesis)))
        save_keystore(folder / "peer.pem", self._peer, None)
        lines = ["[node]", 'genesis = "genesis.json"', 'data = "data"', 'peer_key = "peer.pem"']
        if is_new:
            (folder / "checkpoint.json").write_bytes(encode_checkpoint(self._chain.checkpoint))
            lines.append('checkpoint = "checkpoint.json"')
        if self._peer == self._chain.keys.peer:
            save_keystore(folder / "validator.pem", self._chain.keys.validator, None)
            lines.append('validator_key = "validator.pem"')
        lines += ["[network]", f'listen = "{self._listen}"', f"peers = {json.dumps(list(peers))}"]
        lines += ["[rpc]", f'listen = "127.0.0.1:{self._rpc_port}"', "history = false"]
        (folder / "node.toml").write_text("\n".join(lines))
        return folder / "node.toml"

    @asynccontextmanager
    async def running(self, peers: Sequence[str]) -> AsyncIterator[None]:
        command = python_command("p2p_aios.cli.main", "node", "run", "--config", self._write(peers))
        with (self.folder / "node.log").open("wb") as log:
            self._process = await trio.lowlevel.open_process(
                command, stdout=log, stderr=subprocess.STDOUT, env=child_environment()
            )
        try:
            yield
        finally:
            self._process.terminate()
            with trio.CancelScope(shield=True):
                await self._process.wait()

    async def reach(self, height: int) -> int:
        """Wait until the node has this height. Returns the one that it has."""
        with trio.fail_after(JOIN_S_MAX):
            while True:
                invariant(self._process.returncode is None, f"the node runs: {self._last_words()}")
                with suppress(OSError, Unavailable):
                    # Asked only when it listens: a client would wait between its attempts.
                    await (await trio.open_tcp_stream("127.0.0.1", self._rpc_port)).aclose()
                    async with Client(f"http://127.0.0.1:{self._rpc_port}") as client:
                        if (found := (await client.status()).height) >= height:
                            return found
                await trio.sleep(LOOK_S)

    def _last_words(self) -> str:
        return (self.folder / "node.log").read_text()[-500:]

    @property
    def memory_mb(self) -> float:
        return peak_memory_mb(self._process.pid)


def measure(accounts: int = ACCOUNTS, report: Callable[[str], None] = lambda _: None) -> Measured:
    """Returns (figures, peers)."""
    figures: dict[str, float] = {}
    for name, count, epochs in (
        ("join", accounts, YOUNG_EPOCHS),
        ("join_old", accounts, OLD_EPOCHS),
        ("join_tenfold", 10 * accounts, YOUNG_EPOCHS),
    ):
        report(f"making a chain with {count:,} accounts and {epochs:,} epochs")
        with TemporaryDirectory(prefix="aios-bench-") as folder:
            figures |= trio.run(_measure, Path(folder), name, count, epochs)
    figures["tenfold_ratio"] = figures["join_tenfold_s"] / figures["join_s"]
    return {name: round(value, 2) for name, value in figures.items()}, {}


async def _measure(folder: Path, name: str, accounts: int, epochs: int) -> dict[str, float]:
    chain = await grow_chain(folder / "made", accounts, epochs)
    keys = [chain.keys.peer, *(generate_key() for _ in range(SERVERS - 1))]
    async with AsyncExitStack() as stack:
        servers: list[_Node] = []
        for number, key in enumerate(keys):
            node = _Node(folder / f"node-{number}", chain, key)
            shutil.copytree(folder / "made", node.folder / "data")
            await stack.enter_async_context(node.running([each.address for each in servers]))
            await node.reach(epochs * EPOCH_BLOCKS + 1)
            servers.append(node)
        peers = [each.address for each in servers]
        figures = await _join(_Node(folder / "new", chain), name, peers, servers[0])
        if name == "join":
            store = ChainStore.open(folder / "made" / "chain", chain_id(chain.genesis))
            liar = await stack.enter_async_context(open_liar(stack.enter_context(store), chain))
            deceived = _Node(folder / "deceived", chain)
            figures |= await _join(
                deceived, "join_with_liar", [*liar.addresses, *peers], servers[0]
            )
            figures["liar_caught"] = (deceived.folder / "node.log").read_text().count("wrong part")
        return figures


async def _join(node: _Node, name: str, peers: Sequence[str], validator: _Node) -> dict[str, float]:
    begun_s = trio.current_time()
    async with node.running(peers):
        await node.reach(1)
        await node.reach(await validator.reach(1))
        return {f"{name}_s": trio.current_time() - begun_s, f"{name}_peak_mb": node.memory_mb}
