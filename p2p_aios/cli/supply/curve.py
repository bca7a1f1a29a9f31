"""The curve of the token supply: its past from the chain, and what the rules let expect."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from p2p_aios.ledger.api import NoParameters, SupplyPoint, list_supply_steps, project_supply
from p2p_aios.params import Params
from p2p_aios.units import Millis

if TYPE_CHECKING:
    from p2p_aios.sdk import Client

YEAR_MS: Final = 31_557_600_000
EXPECTED_POINTS: Final = 20
SHORT_ERA_PARTS: Final = 4
"""Points in an era that is shorter than a year, as on the testnet's preset `fast`."""


@dataclass(frozen=True, slots=True)
class DatedPoint:
    """The supply at a time."""

    timestamp_ms: Millis
    supply: SupplyPoint
    event: str
    """Why this point is shown: `started`, `minted`, `burned`, `rewards_changed`, `now` or
    `expected`."""
    change: int = 0
    """Units that were minted or burned just before."""


async def read_curve(client: "Client", years: int | None) -> list[DatedPoint]:
    """The past, the present, and the next `years`: by default five eras."""
    header = (await client.block()).header
    now = await client.supply(header.height)
    known = SupplyPoint(now.height, now.circulating, now.reserve, now.burn_debt, now.block_reward)
    return [
        *await _read_past(client),
        DatedPoint(header.timestamp_ms, known, "now"),
        *_expect(known, header.timestamp_ms, await client.params(), years),
    ]


async def _read_past(client: "Client") -> list[DatedPoint]:
    points: list[DatedPoint] = []
    for step in await client.read(list_supply_steps, NoParameters()):
        event = "rewards_changed" if points else "started"
        if step.minted or step.burned:
            event = "minted" if step.minted else "burned"
        found = SupplyPoint(
            step.height, step.circulating, step.reserve, step.burn_debt, step.block_reward
        )
        points.append(DatedPoint(step.timestamp_ms, found, event, step.minted or step.burned))
    return points


def _expect(
    now: SupplyPoint, now_ms: int, params: Params, years: int | None
) -> Iterator[DatedPoint]:
    era_ms = params.era_epochs * params.epoch_blocks * params.block_interval_ms
    step_ms = YEAR_MS if years or era_ms > YEAR_MS else era_ms // SHORT_ERA_PARTS
    step = step_ms // params.block_interval_ms
    coming = project_supply(now, params, step, years or EXPECTED_POINTS)
    for number, point in enumerate(coming, 1):
        yield DatedPoint(Millis(now_ms + number * step_ms), point, "expected")
