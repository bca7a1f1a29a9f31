"""Real nodes, a real Ray cluster, real contributors: rounds settle whoever is killed meanwhile.

Two of the four validators have no Ray. No round can settle unless one of them judges it, with the
same result as those on Ray.
"""

from dataclasses import replace

import pytest
import trio

from compute.verify.rounds import verify_settled_round
from compute.verify.supply import audit_supply
from p2p_aios.errors import Invalid
from p2p_aios.node.doctor.judging import judge_work, read_metrics
from p2p_aios.sdk import Client
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.types.views import GatewayState
from testnet import faults
from testnet.demo.progress import Progress, follow
from testnet.demo.submission import offer_digits, submit_digits
from testnet.ensemble.processes import find_processes
from testnet.folder.creation import Wish, create
from testnet.folder.digits import TEST_ROWS, digits_task, score_model
from testnet.folder.layout import EXAMINING, RAY_HEAD, Layout, Plan, write_plan
from testnet.folder.sites import site_of, write_site
from testnet.health.inspection import compare_nodes
from testnet.network import NetworkSpec, open_local_network
from tests.live.standing_testnet import remove_section

pytestmark = [pytest.mark.slow, pytest.mark.large, pytest.mark.alone]

WITHOUT_RAY = ("node-2", "node-3")
VICTIMS = ("worker-0", "gateway-1", "node-3", EXAMINING, RAY_HEAD)
ROUNDS = 8
"""One round before each kill, and three after the last."""
ROUND_S_MAX = 60.0
"""For one more round to settle, faults included."""
GAP_MS_MAX = 2_500
"""Longest distance of two blocks while Ray and contributors die: consensus takes no notice."""


async def settle(progress: Progress, rounds: int) -> None:
    """Wait until so many rounds ended, settled or voided."""
    with trio.fail_after(ROUND_S_MAX * (1 + rounds - len(progress.rounds))):
        while len(progress.rounds) + progress.voided < rounds and not progress.is_finished:
            await trio.sleep(0.1)


def create_half_without_ray(layout: Layout) -> Plan:
    plan = create(layout, Wish(nodes=4, workers=3))
    remove_section(layout, "compute", *WITHOUT_RAY)
    plan = replace(plan, workers=(*plan.workers[:2], replace(plan.workers[2], home="node-0")))
    write_plan(layout, plan)
    write_site(layout, site_of(layout, plan, plan.workers[2]))
    return plan


async def test_rounds_settle_whoever_is_killed(tmp_path_factory: pytest.TempPathFactory) -> None:
    spec = NetworkSpec(create_half_without_ray, tmp_path_factory.mktemp("learning") / "net")
    progress = Progress()
    async with open_local_network(spec) as network:
        layout, plan, client = network.layout, network.plan, network.client
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow, client, progress, lambda: None, trio.Event())
            task = digits_task(layout, plan, ROUNDS, await offer_digits(layout, client, ROUNDS))
            await submit_digits(layout, client, task, progress.follow_task)
            for ended, victim in enumerate(VICTIMS, start=1):
                await settle(progress, ended)
                await _kill_in_a_round(layout, progress, victim)
            await settle(progress, ROUNDS)
            nursery.cancel_scope.cancel()
        assert progress.voided <= 4, "a killed Ray head may void rounds, nothing else does"
        assert len(progress.rounds) >= ROUNDS - 4
        model = await client.get_blob(progress.rounds[-1].aggregate)
        assert score_model(model).correct / TEST_ROWS > 0.85
        assert max(progress.intervals_ms) < GAP_MS_MAX
        await _check_claims(client, plan, progress)
    assert find_processes(plan.id) == ()


async def _kill_in_a_round(layout: Layout, progress: Progress, victim: str) -> None:
    """Not between rounds: just after a block arrived while one is open."""
    height = progress.height
    while progress.height == height:
        await trio.sleep(0.02)
    killed = faults.kill(layout, victim)
    if not victim.startswith("gateway"):
        await faults.wait_restarted(layout, victim, killed)


async def _check_claims(client: Client, plan: Plan, progress: Progress) -> None:
    assert progress.task is not None
    for settled in (progress.rounds[0], progress.rounds[-1]):
        found = await verify_settled_round(client, progress.task, settled.number)
        assert found.differences == ()
    with pytest.raises(Invalid) as refusal:
        await verify_settled_round(client, progress.task, ROUNDS + 1)
    assert "unknown" in refusal.value.code
    assert (await audit_supply(client)).differences == ()
    assert await compare_nodes(plan.nodes) == ()
    for node in plan.nodes:
        state = GatewayState.ABSENT if node.name in WITHOUT_RAY else GatewayState.READY
        async with Client(node.url) as each:
            with trio.fail_after(60):
                while (await each.status()).gateway is not state:
                    await trio.sleep(0.5)
            metrics = await read_metrics(node.url, None, ClientAccess())
            assert "aios_local_gateway_restarts_total 0" in metrics
            (finding,) = judge_work(await each.status(), metrics)
            assert ("child process" in finding.detail) == (node.name in WITHOUT_RAY)
