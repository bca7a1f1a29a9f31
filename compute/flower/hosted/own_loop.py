"""Reads a strategy's own `start`, which is usually Flower's with more logging and saving.

It is not run, because it would log and save made-up rounds. Instead, all its statements that bear
on the training must be those of Flower's, in the same order and under the same conditions.
"""

import ast
import inspect
import textwrap
from collections.abc import Callable, Iterator
from itertools import zip_longest
from typing import Any, Final

from compute.flower.hosted.answers import refuse

REPLACED: Final = "replaced_loop"
"""The attribute with which a stand-in names the loop that it replaces."""
HOOKS: Final = ("configure_train", "aggregate_train", "configure_evaluate", "aggregate_evaluate")
_CHANGEABLE: Final = {"train_config", "evaluate_config", "train_replies"}
_TRACKED: Final = {
    *_CHANGEABLE,
    *("initial_arrays", "arrays", "agg_arrays", "result.arrays", "num_rounds", "current_round"),
}
_READERS: Final = ("to_", "count_", "get", "items", "keys", "values", "copy")
_LOGGERS: Final = ("log_strategy_start_info", "log", "info", "print", "dict", "str", "len", "init")


def is_loop(start: Any) -> bool:
    """An override that only wraps `super().start` is no loop, and can simply run."""
    code = getattr(inspect.unwrap(start), "__code__", None)
    return code is not None and "configure_train" in code.co_names


def check_loop(strategy: Any, loop: Callable[..., Any], usual: Callable[..., Any]) -> None:
    name = type(strategy).__name__
    advice = "keep Flower's loop, and add only what logs or saves"
    try:
        own, theirs = ([*_list_bearing(_parse(it).body, ())] for it in (loop, usual))
    except OSError:
        refuse(f"the own loop in {name}.start, whose source is missing,")
    for ours, other in zip_longest(own, theirs):
        if ours != other:
            lines = (ours or other)[-2:]
            what = f"which differs from Flower's at `{' '.join(lines)[:160]}`"
            refuse(f"the own loop in {name}.start, {what},", advice)
    check_apart(strategy, "start", loop, HOOKS)


def check_apart(strategy: Any, name: str, skipped: Any, hooks: tuple[str, ...]) -> None:
    """Refuse a method that no study runs, if it sets an attribute that the rounds read."""
    kind = type(strategy)
    stored = {
        attribute
        for node in walk_methods(kind, [skipped], hooks)
        for attribute in _list_stored(node)
    }
    used = [vars(parent)[hook] for parent in kind.__mro__ for hook in hooks if hook in vars(parent)]
    read = {node.attr for node in walk_methods(kind, used) if _is_attribute(node)}
    if shared := sorted(stored & read):
        refuse(f"{kind.__name__}.{name}, which sets self.{shared[0]} for the rounds,")


def walk_methods(kind: type, methods: list[Any], but: tuple[str, ...] = ()) -> Iterator[Any]:
    """Yield the nodes of these methods, and of those of the class that they use."""
    waiting, seen = [*methods], set(but)
    while waiting:
        try:
            tree = _parse(waiting.pop())
        except (OSError, TypeError, SyntaxError):
            continue
        for node in ast.walk(tree):
            yield node
            if isinstance(node, ast.Attribute) and _is_attribute(node) and node.attr not in seen:
                seen.add(node.attr)
                found = (vars(parent).get(node.attr) for parent in kind.__mro__)
                waiting += (getattr(it, "fget", it) for it in found if it is not None)


def _parse(function: Any) -> Any:
    source = inspect.getsource(function)
    try:
        return ast.parse(textwrap.dedent(source)).body[0]
    except IndentationError:  # A text or a comment begins further left.
        return ast.parse(f"if True:\n{source}").body[0].body[0]  # type: ignore[attr-defined]


def _list_bearing(body: list[ast.stmt], above: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    """Yield each statement that bears on the training, after the heads of the blocks around it."""
    for node in body:
        blocks = {part: getattr(node, part, []) for part in ("body", "orelse", "finalbody")}
        blocks["handlers"] = [*getattr(node, "handlers", []), *getattr(node, "cases", [])]
        head = ast.unparse(node).partition("\n")[0]
        inner = {id(it) for block in blocks.values() for it in block}
        parts = [node, *(it for it in ast.iter_child_nodes(node) if id(it) not in inner)]
        is_outer = not any(line.startswith(("for ", "while ")) for line in above[1:])
        leaves = isinstance(node, ast.Return | ast.Raise)
        leaves |= isinstance(node, ast.Break | ast.Continue) and is_outer
        if leaves or any(_bears(it) for part in parts[1:] for it in ast.walk(part)):
            yield (*above, head)
        for part, block in blocks.items():
            # A `with`, as for a log file or a run of MLflow, is no condition.
            heads = () if isinstance(node, ast.With) else (head if part == "body" else part,)
            yield from _list_bearing(block, (*above, *heads))


def _bears(node: ast.AST) -> bool:
    if isinstance(node, ast.Name) and node.id == "grid":
        return True
    if isinstance(node, ast.Attribute) and node.attr in HOOKS:
        return True
    if isinstance(getattr(node, "ctx", None), ast.Store | ast.Del):
        return bool(_TRACKED.intersection(_list_owners(node)))
    if not isinstance(node, ast.Call):
        return False
    called = ast.unparse(node.func).rpartition(".")[2]
    if _TRACKED.intersection(_list_owners(node.func)) and not called.startswith(_READERS):
        return True
    given = {ast.unparse(it) for it in (*node.args, *(word.value for word in node.keywords))}
    return bool(given & _CHANGEABLE) and called not in _LOGGERS


def _list_owners(node: ast.AST) -> Iterator[str]:
    """For `a.b[0]`: itself, `a.b` and `a`."""
    yield ast.unparse(node)
    if isinstance(node, ast.Attribute | ast.Subscript):
        yield from _list_owners(node.value)


def _list_stored(node: ast.AST) -> Iterator[str]:
    """Name the attribute of `self` that this node sets, or whose content it may change."""
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
        if node.func.attr not in ("append", "extend", "update", "add", "pop", "clear", "step"):
            return
        node = node.func.value
    elif not isinstance(getattr(node, "ctx", None), ast.Store | ast.Del):
        return
    *_, attribute, owner = "", *_list_owners(node)
    if owner == "self" and attribute:
        yield attribute.removeprefix("self.")


def _is_attribute(node: ast.AST) -> bool:
    return isinstance(node, ast.Attribute) and getattr(node.value, "id", "") == "self"
