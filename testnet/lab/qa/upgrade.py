"""A rolling upgrade: validators are restarted one by one, and then vote for newer chapters."""

import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import Unavailable, require
from p2p_aios.ledger.activation.queries import ChaptersView, list_chapters
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.query import NoParameters
from p2p_aios.types.activation import Edition
from testnet.lab.qa.faults import under_load
from testnet.lab.qa.nodes import HostedNode, until_progress, until_voting
from testnet.lab.qa.testbed import Testbed
from testnet.lab.qa.users import HostUser

BALLOTS_MAX: Final = 6


async def upgrade_release(testbed: Testbed) -> None:
    """An earlier release makes the chain and runs it. This program takes over under load."""
    release = Path(require(testbed.order.release, "this trial runs only with a release"))
    testbed.result.figures["release"] = release.name
    async with under_load(testbed, "fast", release) as nodes:
        operators = [HostUser(testbed, node.process.host, node.config.parent) for node in nodes]
        for operator, node in zip(operators, nodes, strict=True):
            operator.use_node(f"https://{node.process.host.control_ip}", node.config)
        testbed.result.figures["version_before"] = (await nodes[0].status()).version
        await restart_one_by_one(testbed, nodes)
        testbed.mark("vote")
        epoch = await vote(
            nodes[0], operators, "chapter upgrade --key validator.pem", FIRST_EDITIONS
        )
        await until_followed(testbed, nodes, epoch, FIRST_EDITIONS)
        testbed.mark("new rules")
        await until_progress(testbed, nodes)


async def restart_one_by_one(testbed: Testbed, nodes: Sequence[HostedNode]) -> None:
    """Each comes back with this program. The next one stops when it votes again."""
    for node in nodes:
        testbed.mark(f"restart {node.name}")
        await node.process.stop(signal.SIGTERM)
        await until_progress(testbed, [other for other in nodes if other is not node], blocks=2)
        node.process.release = None
        node.process.start()
        await until_voting(testbed, [node], peers=len(nodes) - 1)
    testbed.result.check("the chain goes on while each validator is off")


async def vote(
    node: HostedNode, operators: Sequence[HostUser], line: str, editions: Sequence[Edition]
) -> int:
    """All operators run this command, with the same epoch. Returns it when all is adopted.

    If the votes come too late, they agree on a later epoch. Raises Unavailable(`upgrade_failed`).
    """
    refusals = []

    async def is_adopted() -> bool:
        chapters = await _read_chapters(node)
        return not _missing(editions, [c.edition for c in (*chapters.active, *chapters.coming)])

    for ballot in range(BALLOTS_MAX):
        epoch = (await _read_chapters(node)).epoch_min + ballot // 2 + (len(editions) > 1)

        async def cast(operator: HostUser, epoch: int = epoch) -> None:
            try:
                await operator.run(f"{line} --epoch {epoch}")
            except Unavailable as refusal:  # also of a vote that is no longer needed
                refusals.append(refusal.message)

        async with trio.open_nursery() as nursery:
            for operator in operators:
                nursery.start_soon(cast, operator)
            while nursery.child_tasks:
                await trio.sleep(1)
                if await is_adopted():
                    nursery.cancel_scope.cancel()  # a vote after the majority never becomes final
                    return epoch
        if await is_adopted():
            return epoch
    raise Unavailable("upgrade_failed", f"the chapters are not adopted: {refusals[-1:]}")


async def until_followed(
    testbed: Testbed, nodes: Sequence[HostedNode], epoch: int, editions: Sequence[Edition]
) -> None:
    testbed.tell(f"waiting for epoch {epoch}, with the new rules")
    while (await nodes[0].status()).epoch < epoch:
        await until_progress(testbed, nodes)
    await until_progress(testbed, nodes, blocks=2)
    missing = []
    for node in nodes:
        active = [each.edition for each in (await _read_chapters(node)).active]
        missing += [f"{node.name} lacks {chapter}" for chapter in _missing(editions, active)]
    testbed.result.check("all validators follow the new rules", missing)


def _missing(wanted: Sequence[Edition], found: Sequence[Edition]) -> list[str]:
    versions = {(edition.chapter, edition.version) for edition in found}
    return [f"{e.chapter} {e.version}" for e in wanted if (e.chapter, e.version) not in versions]


async def _read_chapters(node: HostedNode) -> ChaptersView:
    assert node.client is not None
    return await node.client.read(list_chapters, NoParameters())
