"""Runs the ServerApp until it starts its strategy."""

import inspect
import pkgutil
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NoReturn

from compute.flower.hosted import own_loop
from compute.flower.hosted.answers import HostAnswer, refuse, refuse_masking
from compute.flower.hosted.client import ClientHost
from compute.flower.hosted.discarding import discard_new_files
from compute.flower.hosted.later_code import IdleGrid, runs_on_leaving
from compute.flower.hosted.records import NUMPY, read_record


@dataclass(frozen=True)
class StartedStrategy:
    strategy: Any
    rounds: int
    is_legacy: bool
    """Whether it is one of `flwr.server.strategy`, which has all the rest as its attributes."""
    arrays: Any = None
    train_config: Mapping[str, Any] = field(default_factory=dict)
    evaluate_config: Mapping[str, Any] = field(default_factory=dict)
    evaluate_fn: Any = None


def run_server(
    folder: Path, order: Mapping[str, Any], use: Callable[[StartedStrategy], Any]
) -> NoReturn:
    """Leave the ServerApp with what `use` makes of its first strategy."""
    from flwr.app import Context, RecordDict
    from flwr.server import ServerApp, workflow
    from flwr.server.server import Server, init_defaults

    def answer(started: StartedStrategy) -> Any:
        try:
            return use(started)
        finally:
            if runs_on_leaving():  # A `finally` would save the start weights as the final model.
                discard_new_files("a strategy within a `try`", folder, order["seccomp"])

    def start_legacy(strategy: Any, rounds: int) -> NoReturn:
        started = StartedStrategy(strategy, rounds, True, None, {}, {}, _find_evaluate(strategy))
        raise HostAnswer(answer(started))

    def start_grid(**parts: Any) -> None:
        del parts["grid"]
        server, config = init_defaults(**parts)
        if type(server) is not Server:
            refuse(f"the app's own server {type(server).__name__}")
        start_legacy(server.strategy, config.num_rounds)

    def run_workflow(flow: Any, grid: Any, context: Any) -> None:
        del grid
        for part in (flow.fit_workflow, flow.evaluate_workflow):
            name = getattr(part, "__name__", type(part).__name__)
            if isinstance(part, workflow.SecAggPlusWorkflow):
                refuse_masking(name)
            if is_own(part):
                refuse(f"the app's own workflow {name}")
        start_legacy(context.strategy, context.config.num_rounds)

    _replace_loops(answer)
    workflow.DefaultWorkflow.__call__ = run_workflow
    vars(sys.modules[ServerApp.__module__])["start_grid"] = start_grid
    context = Context(order["run"], 1, {}, RecordDict(), order["run_config"])
    pkgutil.resolve_name(order["serverapp"])(IdleGrid(order["sites"]), context)
    refuse("a ServerApp that starts no strategy")


def evaluate_result(folder: Path, order: dict[str, Any]) -> NoReturn:
    """Call the strategy's `evaluate_fn` as after the last round."""
    ClientHost(order)

    def evaluate(started: StartedStrategy) -> dict[str, Any]:
        from flwr.common import Parameters

        order["doing"], record = "evaluate_fn", read_record(Path(order["weights"]))
        if started.is_legacy:
            parameters = Parameters([array.data for array in record.values()], NUMPY)
            found = started.strategy.evaluate(order["rounds"], parameters)
            metrics = {"loss": found[0], **found[1]} if found else {}
        else:
            metrics = started.evaluate_fn(order["rounds"], record) or {}
        return {"metrics": {str(name): _make_plain(value) for name, value in metrics.items()}}

    run_server(folder, order, evaluate)


def is_own(part: Any) -> bool:
    return part is not None and not getattr(part, "__module__", "").startswith("flwr.")


def _replace_loops(answer: Callable[[StartedStrategy], Any]) -> None:
    """Put the answer in place of `Strategy.start`, and of each copy that a subclass has of it."""
    from flwr.serverapp.strategy import Strategy

    usual = Strategy.start

    def replace(loop: Callable[..., Any]) -> Callable[..., NoReturn]:
        def start(strategy: Any, *given: Any, **named: Any) -> NoReturn:
            if loop is not usual:
                own_loop.check_loop(strategy, loop, usual)
            bound = inspect.signature(loop).bind(strategy, *given, **named)
            bound.apply_defaults()
            get = bound.arguments.get
            configs = get("train_config") or {}, get("evaluate_config") or {}
            parts = get("initial_arrays"), *configs, get("evaluate_fn")
            raise HostAnswer(answer(StartedStrategy(strategy, get("num_rounds", 0), False, *parts)))

        return start

    def make_strategy(kind: Any, *_: Any, **__: Any) -> Any:
        for parent in kind.__mro__:
            if own_loop.is_loop(loop := vars(parent).get("start")):
                parent.start = replace(loop)
                vars(parent.start)[own_loop.REPLACED] = loop
        return object.__new__(kind)

    Strategy.start, Strategy.__new__ = replace(usual), staticmethod(make_strategy)


def _find_evaluate(strategy: Any) -> Any:
    own = strategy.evaluate if is_own(strategy.evaluate) else None
    return own or getattr(strategy, "evaluate_fn", None)


def _make_plain(value: Any) -> Any:
    """The old API lets a metric be a tensor, or anything else."""
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, list):
        return [*map(_make_plain, value)]
    return value if isinstance(value, int | float) else str(value)
