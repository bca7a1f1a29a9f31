"""Invents a table whose traces can be recognised, and searches what nodes have for these traces."""

import base64
import csv
import os
import random
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import httpx2
import trio

from compute.batch.api import (
    identify_batch,
    join_pieces,
    open_recorded,
    read_blocks,
    read_record,
)
from compute.batch.parts import PartCodec
from compute.fitting.api import FitOptions
from compute.planning.training_job import plan_training
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, digest_of, format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.sdk.authorities import read_authorities
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import ZERO_HASH, Cid, Hash
from testnet.lab.qa.nodes import RPC_PORT, HostedNode
from testnet.lab.qa.testbed import PATIENCE_S

LABEL: Final = "cost"
COLUMN: Final = "remark_vqzhxkwjpd"
MARK: Final = "canary-xjqwzkvhgb"
"""Each cell of that column begins so."""
RESULTS_TOGETHER: Final = 4
"""One result has so few bytes that it would be found by chance."""
PIECE_BYTES: Final = 300
"""Of a long secret. A shorter piece of a table or a state may be all zeros."""
Canaries = Mapping[str, Sequence[bytes]]
"""For each kind of secret, the bytes that betray it."""


def write_table(file: Path, rows: int, filling_bytes: int = 0) -> None:
    """Write rows that depend on the file's name. The filling is in a cell that the model reads."""
    chance = random.Random(file.name)
    with file.open("w") as table:
        table.write(f"age,dose,{COLUMN},{LABEL}\n")
        for _ in range(rows):
            age, dose, kind = chance.random(), chance.random(), chance.randrange(3)
            remark = f"{MARK}-{kind}" + "x" * filling_bytes
            table.write(f"{age:.6f},{dose:.6f},{remark},{age + 2 * dose + kind:.6f}\n")


def list_canaries(output: Path, part_rows: int, chain: Hash) -> Canaries:
    """List what a public job would show, if it had the input and the model of this local run."""
    record = read_record(output)
    task = open_recorded(record)
    blocks = list(read_blocks(record.input, task, record.options))
    rows = join_pieces([block.questions for block in blocks])[:part_rows]
    digest = sha256(b"".join(block.joined for block in blocks))
    results = task.answer(rows)
    plain, in_columns = (
        PartCodec(EnginePart(task.spec, len(rows), ZERO_HASH, 0, in_columns=is_packed))
        for is_packed in (False, True)
    )
    values = b"".join(result.value for result in results[:RESULTS_TOGETHER])
    framed = b"".join(map(schema.encode, results[:RESULTS_TOGETHER]))
    _, (written, *_), *_ = csv.reader(output.read_text().splitlines())
    return {
        "rows": spell(MARK.encode()),
        "column names": spell(COLUMN.encode()),
        "results": [*spell(values), *spell(framed), written.encode()],
        "weights": spell(task.blobs[0]),
        "plain CIDs of rows": _spell_cids(plain.encode_rows(rows), in_columns.encode_rows(rows)),
        "plain CIDs of results": _spell_cids(plain.encode_results(results)),
        "plain CIDs of the model": _spell_cids(*task.blobs),
        "the plain id of the batch": spell(identify_batch(chain, task.spec, digest)),
    }


def list_training_canaries(source: Path, folder: Path) -> Canaries:
    """List what a public training would show, if it had the input and options of this local one."""
    plan = plan_training(source, FitOptions(label=LABEL, model="linear"))
    work = plan.trials[0].work
    rows = [plan.blobs[cid] for cid in work.inputs]
    states = [file.read_bytes() for file in folder.rglob("*.state")]
    return {
        "prepared rows": _spell_middles(*rows),
        "states": _spell_middles(*states),
        "plain CIDs of a training": _spell_cids(plan.blobs[work.recipe], *rows, *states),
    }


def spell(secret: bytes) -> list[bytes]:
    """Write it raw, in hex, and in base64 as it looks at each place within longer data."""
    tails = (secret[skipped:] for skipped in range(3))
    encoded = [base64.b64encode(tail[: len(tail) // 3 * 3]) for tail in tails]
    return [secret, secret.hex().encode(), *encoded]


def blobs_of(parts: Sequence[JobView]) -> set[Cid]:
    """Collect the inputs and outputs that the chain names."""
    inputs = {cid for part in parts for cid in part.specification.inputs}
    return inputs | {part.receipt.output for part in parts if part.receipt}


def files_of(node: HostedNode) -> Iterator[Path]:
    """List its folder, which is also its home and has its temporary files."""
    for folder, _, names in os.walk(node.process.folder):
        yield from filter(Path.is_file, (Path(folder, name) for name in names))


class CanarySearch:
    """Adds up what its samples have found."""

    def __init__(self, canaries: Canaries, nodes: Sequence[HostedNode]) -> None:
        self.canaries, self._nodes = canaries, nodes
        self.found: dict[tuple[str, str], str] = {}
        """The first place for each kind of secret, in `files`, `logs` and `answers`."""
        self.searched: set[tuple[str, Cid]] = set()
        """The same content is searched once in each of these three."""
        self.samples = 0

    async def sample(self, parts: Sequence[JobView]) -> None:
        """Read all files and logs, and ask each node about these parts."""
        self.samples += 1
        for node in self._nodes:
            await trio.to_thread.run_sync(self._read, node)
            await self._ask(node, parts)

    def _read(self, node: HostedNode) -> None:
        self._search("logs", f"the log of {node.name}", node.process.log.read_bytes())
        for file in files_of(node):
            with suppress(FileNotFoundError):
                place = f"{file.relative_to(node.process.folder)} of {node.name}"
                self._search("files", place, bytes(file))
                self._search("files", place, file.read_bytes())

    async def _ask(self, node: HostedNode, parts: Sequence[JobView]) -> None:
        """Without the token, since a node would fetch the blobs that its operator asks for."""
        calls: list[tuple[str, dict[str, str]]] = [("job.history", {}), ("worker.list", {})]
        for method in ("job.get", "batch.get", "tx.get"):
            calls += [(method, {"id": part.id.hex()}) for part in parts]
        url, tls = f"https://{node.process.host.control_ip}:{RPC_PORT}", read_authorities()
        tls.check_hostname = False  # `node init` certifies only the announced address
        async with httpx2.AsyncClient(base_url=url, verify=tls, timeout=PATIENCE_S) as http:
            for method, params in calls:
                message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
                answer = await http.post("/", json=message)
                self._search("answers", f"{method} of {node.name}", answer.content)
            for path in ("/metrics", *(f"/ipfs/{format_cid(cid)}" for cid in blobs_of(parts))):
                self._search("answers", f"{path} of {node.name}", (await http.get(path)).content)

    def _search(self, source: str, place: str, content: bytes) -> None:
        if (known := (source, cid_of(content))) in self.searched:
            return
        self.searched.add(known)
        for kind, spellings in self.canaries.items():
            if any(spelling in content for spelling in spellings):
                self.found.setdefault((kind, source), place)


def _spell_middles(*blobs: bytes) -> list[bytes]:
    return [it for blob in blobs for it in spell(blob[len(blob) // 4 :][:PIECE_BYTES])]


def _spell_cids(*blobs: bytes) -> list[bytes]:
    cids = [*map(cid_of, blobs)]
    return [it for cid in cids for it in (*spell(digest_of(cid)), format_cid(cid).encode())]
