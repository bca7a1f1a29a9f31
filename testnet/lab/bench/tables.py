"""Tables of figures: compared with another program, by size, or by attack."""

from collections.abc import Mapping

from rich.table import Table

from testnet.lab.bench.ledger.growth import EXPONENT, by_size


def figures_table(figures: Mapping[str, float], peers: Mapping[str, float]) -> Table:
    """A row for each figure, with the same figure of other programs beside it.

    The key of another program's figure is the program's name, an underscore, and the figure's key.
    """
    # The longest first: `numpy_trimmed_mean_s` belongs to `trimmed_mean_s`, not to `mean_s`.
    suffixes = sorted((f"_{figure}" for figure in figures), key=len, reverse=True)
    measured = [next((s for s in suffixes if key.endswith(s)), None) for key in peers]
    names = sorted({key.removesuffix(s) for key, s in zip(peers, measured, strict=True) if s})
    table = Table()
    table.add_column("figure", overflow="fold")
    table.add_column("AIOS", justify="right")
    for peer in names:
        table.add_column(peer, justify="right", overflow="fold")
    for key, value in figures.items():
        beside = [_number(peers.get(f"{peer}_{key}")) for peer in names]
        table.add_row(key, _number(value), *beside)
    return table


def growth_table(figures: Mapping[str, float]) -> Table:
    """Figures of `growth_figures`: a row for each, with a column for each size and the exponent."""
    rows, sizes = by_size(figures)
    table = Table()
    table.add_column("figure")
    for size in sizes:
        table.add_column(f"{size:,}", justify="right")
    table.add_column("exponent", justify="right")
    for name, values in rows.items():
        cells = [_number(values.get(size)) for size in sizes]
        table.add_row(name, *cells, _number(figures.get(f"{name}{EXPONENT}")))
    return table


def attack_line(attack: str, clients: int, figures: Mapping[str, float]) -> str:
    """One line about an attack of `hostile`, printed when the attack is over."""
    return (
        f"{attack} by {clients}: {figures['blocks_per_s']} blocks/s, "
        f"{figures['added_ms']:+} ms; a call waits {figures['call_p50_ms']} ms"
    )


def attacks_table(figures: Mapping[str, float]) -> Table:
    """Figures of `hostile`: a row for each attack and number of clients."""
    rows: dict[tuple[str, str], dict[str, float]] = {}
    for key, value in figures.items():
        attack, clients, name = key.split("_", 2)
        rows.setdefault((attack, clients), {})[name] = value
    names = list(dict.fromkeys(name for row in rows.values() for name in row))
    table = Table()
    table.add_column("attack")
    for heading in ("clients", *names):
        table.add_column(heading.replace("_", " "), justify="right")
    for (attack, clients), row in rows.items():
        table.add_row(attack, clients, *(_number(row.get(name)) for name in names))
    return table


def _number(value: float | None) -> str:
    if value is None:
        return ""
    if abs(value) >= 1000 or value == int(value):
        return f"{value:,.0f}"
    return f"{value:.3f}" if abs(value) < 1 else f"{value:.2f}"
