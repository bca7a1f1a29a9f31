"""The network of most benchmarks."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from p2p_aios.units import Address, Amount
from testnet.folder.creation import Wish, create
from testnet.folder.layout import Layout, Plan, layout_at
from testnet.network import NetworkSpec


def only_validators(
    nodes: int,
    funds: tuple[tuple[Address, Amount], ...] = (),
    batches: tuple[str, ...] | None = None,
) -> NetworkSpec:
    """Real processes without workers and Ray, in a temporary folder."""
    wish = Wish(nodes, workers=0, preset="testnet", has_ray=False, funds=funds, batches=batches)
    return NetworkSpec(partial(create, wish=wish), purpose="bench")


@contextmanager
def scratch_folder(spec: NetworkSpec) -> Iterator[tuple[Layout, Plan]]:
    """Only create the testnet, for a benchmark that also has work while it does not run."""
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        layout = layout_at(Path(folder))
        yield layout, spec.create(layout)
