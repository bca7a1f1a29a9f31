"""What the demo checks at the end, each by other means than those that made it.

A round is recomputed by another process, from blobs that another node serves. Central training
runs in another process, so that its imports cost this one nothing. The supply is added up from the
whole state. All nodes are asked for every block.
"""

from dataclasses import dataclass
from typing import Any

import trio

from compute.verify.supply import audit_supply
from p2p_aios.sdk import Client
from p2p_aios.types.learning import TaskId
from testnet.demo.programs import run_program
from testnet.demo.progress import SettledRound
from testnet.folder.layout import NodePlan, Plan
from testnet.health.inspection import Differences, compare_nodes


@dataclass(frozen=True, slots=True)
class Findings:
    """Outcome of the checks."""

    verified_round: int | None
    """The round that was recomputed; None where none had settled."""
    verification: Differences
    supply: Differences
    chains: Differences
    accuracy: float | None
    """0..1, of the last model on all test rows. None where no round had settled."""
    central_accuracy: float
    """0..1, of the same model after the same passes over all rows in one place."""
    honest_accuracy: float | None
    """0..1, of the same model if the hostile workers had not taken part. None without any."""

    @property
    def is_verified(self) -> bool:
        return self.verified_round is not None and not self.verification


async def check_everything(
    plan: Plan, task: TaskId, last: SettledRound | None, rounds_trained: int
) -> Findings:
    """Raises Unavailable(`check_failed`) where a check itself could not be made."""
    compared: list[dict[str, Any]] = []
    async with Client(_other_node(plan, 1).url) as client:
        model = b"" if last is None else await client.get_blob(last.aggregate)
    verification: list[Differences] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_compare, plan, rounds_trained, model, compared)
        if last is not None:
            nursery.start_soon(_verify, _other_node(plan, 2), task, last.number, verification)
    chains = await compare_nodes(plan.nodes)
    async with Client(_other_node(plan, 1).url) as client:
        supply = await audit_supply(client)
    return Findings(
        verified_round=None if last is None else last.number,
        verification=verification[0] if verification else (),
        supply=supply.differences,
        chains=chains,
        **compared[0],
    )


def _other_node(plan: Plan, number: int) -> NodePlan:
    """Not the one that the demo talked to, where there is another."""
    return plan.nodes[number % len(plan.nodes)]


async def _verify(node: NodePlan, task: TaskId, round: int, found: list[Differences]) -> None:
    asked = ["verify", "round", "--task", task.hex(), "--round", f"{round}"]
    (answer,) = await run_program("p2p_aios.cli.main", ["--rpc", node.url, "--json", *asked])
    found.append(tuple(answer["differences"]))


async def _compare(plan: Plan, rounds: int, model: bytes, found: list[dict[str, Any]]) -> None:
    hostile = sum(worker.is_hostile for worker in plan.workers)
    sizes = [f"{number}" for number in (rounds, len(plan.workers), hostile)]
    found += await run_program("testnet.demo.central", sizes, model)
