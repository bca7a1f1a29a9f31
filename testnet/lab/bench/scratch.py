"""A testnet that exists only while a benchmark runs."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from p2p_aios.units import Address, Amount
from testnet.folder.creation import Wish, create
from testnet.folder.layout import Layout, Plan, layout_at


@contextmanager
def scratch_testnet(
    nodes: int,
    funds: tuple[tuple[Address, Amount], ...] = (),
    batches: tuple[str, ...] | None = None,
) -> Iterator[tuple[Layout, Plan]]:
    """Validators without workers and Ray, in a temporary folder. They are not started yet."""
    wish = Wish(
        nodes=nodes, workers=0, preset="testnet", has_ray=False, funds=funds, batches=batches
    )
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        layout = layout_at(Path(folder) / "net")
        yield layout, create(layout, wish)
