"""The tasks of y = bias + x · weights, for each type of weights. A part is a run of columns."""

from functools import cache, partial
from typing import Final

from compute.exact.float32.compiled.decorators import written
from compute.exact.float32.compiled.products import (
    ROOM_SHAPE,
    multiply_panels,
    multiply_short_panels,
)
from compute.exact.float32.compiled.tiles import PANEL_WIDTH, ROW_TILE_PANELS
from compute.exact.quantized.activations import INPUT_BYTES_MAX, write_rounding
from compute.exact.quantized.blocks import BlockType
from compute.exact.quantized.layouts import TileKind
from compute.exact.quantized.tiles import write_product
from compute.exact.steps.table import VIEWERS, Operation, Step, Task, operands, view_floats

PART_COLUMNS: Final = ROW_TILE_PANELS * PANEL_WIDTH
"""Of a product with floats."""


@cache
def float_product(type_name: str) -> Task:
    """Make the task for a `Packed` matrix. Without the address of a bias, it adds to y."""
    view, is_short = VIEWERS[type_name], type_name != "F32"

    def multiply(op: Operation, step: Step, band: int, part: int) -> None:
        y, x, _ = operands(op, step, band)
        start = view_floats(op.bias, (1, op.y_width)) if op.bias else y
        panels = view(op.weights, (-(-op.y_width // PANEL_WIDTH), op.x_width, PANEL_WIDTH))
        own = panels[part * ROW_TILE_PANELS : (part + 1) * ROW_TILE_PANELS]
        columns = slice(part * PART_COLUMNS, (part + 1) * PART_COLUMNS)
        if is_short:
            room = view_floats(step.panels, ROOM_SHAPE)
            multiply_short_panels(y[:, columns], start[:, columns], x, own, room)
        else:
            multiply_panels(y[:, columns], start[:, columns], x, own)

    return Task(multiply, type_name)


@cache
def rounding(kind: BlockType, tiles: TileKind) -> Task:
    """Make the task that rounds x for each `quantized_product` of this type that follows."""
    round_band = written()(partial(write_rounding, kind, tiles))

    def round_inputs(op: Operation, step: Step, band: int, _part: int) -> None:
        _, x, _ = operands(op, step, band)
        round_band(step.rounded + band * op.band_rows * op.x_width * INPUT_BYTES_MAX, x)

    return Task(round_inputs, f"{kind.name}_{tiles.sums}")


@cache
def quantized_product(kind: BlockType, tiles: TileKind, streams: int) -> Task:
    """Make the task for a `QuantizedMatrix`."""
    multiply_panel = written()(partial(write_product, kind, tiles, streams))
    block_weights, lanes = kind.weights, tiles.lanes

    def multiply(op: Operation, step: Step, band: int, part: int) -> None:
        y, _, _ = operands(op, step, band)
        bias = view_floats(op.bias, (op.y_width,))
        inputs = step.rounded + band * op.band_rows * op.x_width * INPUT_BYTES_MAX
        panels, blocks = -(-op.y_width // lanes), op.x_width // block_weights
        matrix = op.weights, op.factors, blocks, panels, op.ahead_bytes
        for panel in range(panels * part // op.parts, panels * (part + 1) // op.parts):
            multiply_panel(y, bias, inputs, panel, *matrix)

    return Task(multiply, f"{kind.name}_{tiles.sums}_{lanes}x{streams}")
