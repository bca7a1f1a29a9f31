"""What an app's own strategy overrides, and which of that a study can do without."""

import inspect
from typing import Any, Final

from compute.flower.hosted import own_loop
from compute.flower.hosted.answers import refuse
from compute.flower.hosted.server import StartedStrategy

FRACTIONS: Final = ("fraction_train", "fraction_fit", "fraction_evaluate")
LEGACY_HOOKS: Final = ("configure_fit", "aggregate_fit", "configure_evaluate", "aggregate_evaluate")
NEVER_REHEARSED: Final = {"start", "summary", "evaluate", "initialize_parameters"}
_AGGREGATING: Final = ("_check_and_log_replies", "_compute_deltat_and_mt")
"""Flower calls them within its aggregation, which a rehearsal leaves out."""
_MOMENTS: Final = {"m_t", "v_t", "momentum_vector", "current_arrays", "current_weights"}
_OPTIONS: Final = {
    "FedAvgM": ("server_learning_rate", "server_momentum"),
    "FedAdam": ("eta", "beta_1", "beta_2", "tau"),
    "FedYogi": ("eta", "beta_1", "beta_2", "tau"),
    "FedAdagrad": ("eta", "tau"),
}


def find_overrides(started: StartedStrategy, base: type) -> dict[str, bool]:
    """Name the methods of Flower that the strategy replaces, each with whether that has an effect.

    Refuses what can be refused without a rehearsal.
    """
    strategy, name = started.strategy, type(started.strategy).__name__
    methods = {
        method: inspect.getattr_static(strategy, method)
        for method in dir(base)
        if callable(getattr(base, method, None)) and not method.startswith("__")
    }
    own = {key: it for key, it in methods.items() if it is not inspect.getattr_static(base, key)}
    hooks = LEGACY_HOOKS if started.is_legacy else own_loop.HOOKS
    for method in own.keys() & _AGGREGATING:
        refuse(f"{name}.{method}, which changes the aggregation,")
    if "evaluate" in own:
        own_loop.check_apart(strategy, "evaluate", own["evaluate"], hooks)
    if read_optimizer(strategy, base):
        if "initialize_parameters" in own:
            refuse(f"{name}.initialize_parameters", f"give {base.__name__} initial_parameters")
        running = [getattr(it, own_loop.REPLACED, it) for it in own.values()]
        nodes = own_loop.walk_methods(type(strategy), running, tuple(methods))
        if used := sorted(_MOMENTS & {getattr(node, "attr", "") for node in nodes}):
            refuse(f"the strategy {name}, which uses the {used[0]} of {base.__name__},")
    idle = "summary", "evaluate", hooks[1], hooks[3]
    return {key: key not in idle and not hasattr(it, own_loop.REPLACED) for key, it in own.items()}


def read_optimizer(strategy: Any, base: type) -> dict[str, float]:
    """Read the options of the server's step. There are none for the plain mean."""
    if base.__name__ == "FedAdagrad" and strategy.beta_1:
        refuse("FedAdagrad with a beta_1")
    if not getattr(strategy, "server_opt", True):
        return {}
    return {name: float(getattr(strategy, name)) for name in _OPTIONS.get(base.__name__, ())}
