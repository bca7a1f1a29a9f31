"""What an experiment has found, and heat maps of it for the terminal and as a picture."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from io import BytesIO
from typing import Any

from rich.console import Group, RenderableType
from rich.style import Style
from rich.table import Table
from rich.text import Text

OpenBar = Callable[[str], AbstractContextManager[Callable[[float], None]]]
"""Opens a bar with this title, which is told the share that is done, 0 to 1."""
_SQUARES = "🟥🟧🟨🟩"
"""From bad to good."""
_ROW_INCHES, _COLUMN_INCHES, _MARGIN_INCHES = 0.28, 1.2, 1.2


@dataclass(frozen=True, slots=True)
class Tile:
    text: str
    goodness: float | None = None
    """The colour, from red (0) over yellow to green (1). Values beyond these are possible. None
    means grey."""

    @property
    def colour(self) -> tuple[int, int, int]:
        """Red, green and blue, 0..255."""
        if self.goodness is None:
            return 90, 90, 90
        share = min(1.0, max(0.0, self.goodness))
        return round(200 * min(1, 2 - 2 * share)), round(160 * min(1, 2 * share)), 40


@dataclass(frozen=True, slots=True)
class HeatMap:
    title: str
    columns: tuple[str, ...]
    rows: tuple[tuple[str, tuple[Tile, ...]], ...]
    """Name and tiles of each row."""


@dataclass(frozen=True, slots=True)
class Findings:
    figures: dict[str, Any]
    """As JSON."""
    maps: Sequence[HeatMap] = ()
    remarks: Sequence[RenderableType] = ()
    """Shown below the maps."""
    write_page: Callable[[], str] | None = None
    """Makes a report in Markdown."""


def income_tile(income: float, error: float | None = None) -> Tile:
    """Percent of honest work, and the standard error: green up to half of it, red from one and a
    half."""
    text = f"{100 * income:.0f}" + ("" if error is None else f" ±{100 * error:.0f}")
    return Tile(text, 1.5 - income)


def table_of(heat_map: HeatMap) -> Group:
    """For the terminal."""
    table = Table(box=None, pad_edge=False)
    table.add_column()
    for column in heat_map.columns:
        table.add_column(column, justify="right")
    for name, tiles in heat_map.rows:
        table.add_row(name, *map(_coloured, tiles))
    return Group(Text(heat_map.title, "bold"), table)


def markdown_of(heat_map: HeatMap) -> str:
    """A table in Markdown. Coloured squares stand for the colours."""
    heads = ("", *(" ".join(column.split()) for column in heat_map.columns))
    rows = [heads, ("---", *("--:" for _ in heat_map.columns))]
    rows += [(name, *map(_with_square, tiles)) for name, tiles in heat_map.rows]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def draw(heat_maps: Sequence[HeatMap], file_format: str) -> bytes:
    """One picture with all heat maps, one below the other. file_format: `png`, `svg` or `pdf`."""
    from matplotlib.figure import Figure  # imported here, because this takes a second

    heights = [_MARGIN_INCHES + _ROW_INCHES * len(each.rows) for each in heat_maps]
    width = 2 + _COLUMN_INCHES * max(len(each.columns) for each in heat_maps)
    figure = Figure(figsize=(width, sum(heights)), layout="constrained")
    found = figure.subplots(len(heat_maps), 1, height_ratios=heights, squeeze=False)
    for heat_map, axes in zip(heat_maps, found[:, 0], strict=True):
        tiles = [row for _, row in heat_map.rows]
        axes.imshow([[tile.colour for tile in row] for row in tiles], aspect="auto")
        axes.set_title(heat_map.title, loc="left")
        axes.set_xticks(range(len(heat_map.columns)), heat_map.columns)
        axes.set_yticks(range(len(tiles)), [name for name, _ in heat_map.rows])
        axes.tick_params(length=0, top=False)
        for y, row in enumerate(tiles):
            for x, tile in enumerate(row):
                axes.text(x, y, tile.text, ha="center", va="center", color="white")
    output = BytesIO()
    # A title can be wider than a map with one column.
    figure.savefig(output, format=file_format, dpi=160, bbox_inches="tight")
    return output.getvalue()


def _with_square(tile: Tile) -> str:
    if tile.goodness is None:
        return tile.text
    place = round(tile.goodness * (len(_SQUARES) - 1))
    return f"{_SQUARES[min(max(place, 0), len(_SQUARES) - 1)]} {tile.text}"


def _coloured(tile: Tile) -> Text:
    red, green, blue = tile.colour
    return Text(f" {tile.text:>5} ", Style(color="white", bgcolor=f"rgb({red},{green},{blue})"))
