"""Finds the part of a ServerApp that follows the start of its strategy, and that no study runs."""

import ast
import linecache
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path
from types import FrameType
from typing import NoReturn

from compute.flower.hosted.answers import refuse


class IdleGrid:
    def __init__(self, sites: int) -> None:
        self.get_node_ids = lambda: list(range(2, sites + 2))

    def __getattr__(self, name: str) -> NoReturn:
        refuse(f"the app's own loop, which uses Grid.{name},")


def find_skipped() -> tuple[str, bool]:
    """Find where the ServerApp is left if code may follow, and whether that code uses the Grid.

    The code is read and not run, because it would save the start weights as the final model.
    """
    frames = _list_app_frames()
    has_more = uses_grid = False
    for frame in frames:
        grids = {name for name, value in frame.f_locals.items() if type(value) is IdleGrid}
        later = _read_later_code(frame)
        has_more |= later != []
        nodes = (node for part in later or () for node in ast.walk(part))
        uses_grid |= any(isinstance(node, ast.Name) and node.id in grids for node in nodes)
    if not has_more:
        return "", False
    return f"{Path(frames[0].f_code.co_filename).name}, line {frames[0].f_lineno}", uses_grid


def runs_on_leaving() -> bool:
    """Whether the ServerApp is within a `try`, whose other blocks may run when it is left."""
    return any(
        isinstance(node, ast.Try) and _spans(node, frame.f_lineno)
        for frame in _list_app_frames()
        for node in ast.walk(_parse_file(frame))
    )


def _list_app_frames() -> list[FrameType]:
    return [
        frame
        for frame, _ in traceback.walk_stack(sys._getframe())
        if frame.f_globals.get("__name__", "").partition(".")[0] != "flwr"
        and not Path(frame.f_code.co_filename).is_relative_to(Path(__file__).parents[1])
    ]


def _parse_file(frame: FrameType) -> ast.Module:
    return ast.parse("".join(linecache.getlines(frame.f_code.co_filename)))


def _read_later_code(frame: FrameType) -> list[ast.AST] | None:
    """What a function may still run after its current call. None if its source is not found."""
    code, line = frame.f_code, frame.f_lineno
    for node in ast.walk(_parse_file(frame)):
        if isinstance(node, ast.FunctionDef) and node.name == code.co_name and _spans(node, line):
            return [*_list_later(node.body, line)]
    return None


def _list_later(body: list[ast.stmt], line: int) -> Iterator[ast.AST]:
    place = next((place for place, node in enumerate(body) if _spans(node, line)), None)
    if place is None:
        return
    node = body[place]
    yield from body[place + 1 :]
    if isinstance(node, ast.If | ast.With | ast.Try) and line >= node.body[0].lineno:
        others = getattr(node, "orelse", [])
        if isinstance(node, ast.Try):
            handlers = [part for handler in node.handlers for part in handler.body]
            yield from _list_later([*handlers, *node.body, *others, *node.finalbody], line)
        else:
            yield from (*_list_later(node.body, line), *_list_later(others, line))
    elif isinstance(call := getattr(node, "value", None), ast.Call):
        inner = (it for it in ast.walk(call) if isinstance(it, ast.Call) and it is not call)
        is_start = getattr(call.func, "attr", "") == "start"
        if any(not is_start or getattr(it.func, "attr", "") == "start" for it in inner):
            yield call if is_start else ast.Pass()  # As in `save(strategy.start(...))`.
    else:
        loops = ast.For, ast.While, ast.comprehension
        yield node if any(isinstance(it, loops) for it in ast.walk(node)) else ast.Pass()


def _spans(node: ast.stmt, line: int) -> bool:
    return node.lineno <= line <= (node.end_lineno or line)
