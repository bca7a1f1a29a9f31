"""Lets a running testnet adopt the newest rules, with the votes of its validators.

The chain, its accounts and its open tasks stay. The programs of the nodes decide what is newest, so
no node is left behind by the vote.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.sdk import Client
from p2p_aios.sdk.adoption import (
    active_versions,
    adopted_for,
    missing_editions,
    read_chapters,
    with_coming_parameters,
)
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.views import NodeStatus
from p2p_aios.units import Epoch
from testnet.folder.governance import QUICK_PRESET, quicken
from testnet.folder.layout import Layout, NodePlan, read_plan
from testnet.health.inspection import wait_height
from testnet.health.status import ask_all, open_clients
from testnet.validators import send_as_validator

BALLOTS_MAX: Final = 4
"""Attempts for one chapter. The votes of an attempt come too late if an epoch ends among them."""
STALL_S_MAX: Final = 120
"""Longest wait for the next block."""
Tell = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class ChapterUpgrade:
    chapter: str
    before: int | None
    """The active version. None if the chain does not have the chapter."""
    after: int
    epoch: Epoch
    """The first one that follows the new version."""


async def upgrade_testnet(layout: Layout, tell: Tell, *, waits: bool) -> list[ChapterUpgrade]:
    """Vote for each version that all nodes have and the chain lacks. It can be repeated.

    waits: whether to return only when the chain follows them. Raises Invalid: `testnet_missing`,
    `testnet_outdated`, `upgrade_failed`; Unavailable: `node_unreachable`, `testnet_slow`.
    """
    plan = read_plan(layout)
    async with open_clients(plan) as clients:
        offered = _common_editions(await ask_all(clients))
        client = clients[plan.nodes[0].name]
        chapters = await read_chapters(client)
        upgrades = []
        if plan.preset == QUICK_PRESET:
            params, active = await client.params(), active_versions(chapters)
            offered = [one if one.chapter in active else quicken(one, params) for one in offered]
        for edition in missing_editions(chapters, offered):
            tell(f"voting for {edition.chapter} {edition.version}")
            epoch = await _adopt(client, layout, plan.nodes, edition)
            before = active_versions(chapters).get(edition.chapter)
            upgrades.append(ChapterUpgrade(edition.chapter, before, edition.version, epoch))
        if waits and upgrades:
            await _wait(client, upgrades, tell)
        return upgrades


def _common_editions(statuses: dict[str, NodeStatus | None]) -> list[Edition]:
    """The newest version of each chapter that every node has."""
    programs: list[dict[str, int]] = []
    for name, status in statuses.items():
        if status is None:
            raise Unavailable(
                "node_unreachable",
                f"{name} does not answer; start the testnet with `aios testnet up --detach`",
                Trait.AGAIN,
            )
        if not status.chapters:
            raise Invalid(
                "testnet_outdated",
                f"{name} still runs AIOS {status.version}; start it with this version first: "
                "`aios testnet down`, then `aios testnet up --detach`. The chain stays",
            )
        programs.append({edition.chapter: edition.version for edition in status.chapters})
    return [
        Edition(chapter, min(program[chapter] for program in programs))
        for chapter in programs[0]
        if all(chapter in program for program in programs)
    ]


async def _adopt(
    client: Client, layout: Layout, nodes: Sequence[NodePlan], edition: Edition
) -> Epoch:
    """Vote with one key after the other, until it is adopted. Returns its first epoch."""
    chapters = await read_chapters(client)
    last = "too little weight"
    for node in [*nodes] * BALLOTS_MAX:
        if (epoch := adopted_for(chapters, edition)) is not None:
            return epoch
        wanted = with_coming_parameters(chapters, edition)
        try:
            await send_as_validator(layout, node, AdoptChapter(wanted, chapters.epoch_min), client)
        except Invalid as refusal:
            # An epoch has ended, the key has no seat, or its vote stands already.
            last = refusal.message
        chapters = await read_chapters(client)
    if (epoch := adopted_for(chapters, edition)) is not None:
        return epoch
    raise Invalid(
        "upgrade_failed",
        f"the testnet's own validators could not adopt {edition.chapter} {edition.version} "
        f"({last}); other validators can vote with `aios chapter adopt`",
    )


async def _wait(client: Client, upgrades: Sequence[ChapterUpgrade], tell: Tell) -> None:
    _, genesis = await client.chain()
    first = max(upgrade.epoch for upgrade in upgrades) * genesis.params.epoch_blocks + 1
    height: int = (await client.status()).height
    while height < first:
        left_s = (first - height) * genesis.params.block_interval_ms // 1000
        tell(f"the new rules begin with block {first:,}, in about {left_s} s")
        height = await wait_height(client, height + 1, STALL_S_MAX)
    active = active_versions(await read_chapters(client))
    for upgrade in upgrades:
        if active.get(upgrade.chapter) != upgrade.after:
            raise Invalid(
                "upgrade_failed",
                f"{upgrade.chapter} {upgrade.after} needs other parameters than the chain has; "
                "vote for them with `aios chapter adopt --parameters`",
            )
