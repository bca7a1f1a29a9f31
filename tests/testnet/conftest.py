"""A testnet of harmless real children, for tests of what supervises them."""

from collections.abc import AsyncIterator
from pathlib import Path
from secrets import token_hex

import pytest

from testnet.ensemble.control import take_down
from testnet.folder.layout import Layout, NodePlan, Plan, layout_at, write_plan
from testnet.folder.ports import choose_ports

SUPERVISOR = Path(__file__).parent / "sleepers.py"
"""A supervisor like `python -m testnet`, of children that only sleep."""


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    """A folder with a plan whose two nodes are harmless sleepers. Processes are found by the id of
    their testnet, so tests that run side by side must not share one."""
    layout = layout_at(tmp_path / "net")
    ports = choose_ports(4)
    nodes = tuple(NodePlan(f"node-{i}", ports[2 * i], ports[2 * i + 1]) for i in range(2))
    write_plan(layout, Plan(token_hex(8), "fast", nodes, (), None))
    return layout


@pytest.fixture
async def going_down(layout: Layout) -> AsyncIterator[Layout]:
    """The same, taken down after the test whatever happened."""
    yield layout
    await take_down(layout)
