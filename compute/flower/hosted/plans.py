"""Notes what the ServerApp's strategy would send, and how it would aggregate."""

from dataclasses import replace
from pathlib import Path
from typing import Any, Final, NoReturn

from compute.flower.hosted import records, subclasses
from compute.flower.hosted.answers import refuse
from compute.flower.hosted.client import LEGACY_API, ClientHost
from compute.flower.hosted.configs import RoundConfigs, make_schedule, write_messages
from compute.flower.hosted.later_code import find_skipped
from compute.flower.hosted.made_up import make_manager
from compute.flower.hosted.rehearsal import rehearse
from compute.flower.hosted.server import StartedStrategy, is_own, run_server

STRATEGIES: Final = ("FedAvg", "FedAvgM", "FedProx", "FedAdam", "FedYogi", "FedAdagrad")


def plan_rounds(folder: Path, order: dict[str, Any]) -> NoReturn:
    """The start weights become the array file that the order names."""
    client = ClientHost(order)

    def plan(started: StartedStrategy) -> dict[str, Any]:
        started = replace(started, rounds=order["rounds"] or started.rounds)
        strategy = started.strategy
        base = _find_base(strategy)
        overrides = subclasses.find_overrides(started, base)
        outline = _outline(started)
        if not 1 <= started.rounds <= order["rounds_max"]:
            return outline
        arrays = _find_start(started, client)
        records.save_arrays(Path(order["weights"]), arrays)
        optimizer = subclasses.read_optimizer(strategy, base)
        if overrides.keys() - subclasses.NEVER_REHEARSED:
            configs = rehearse(started, base, arrays, order["sites"], folder, order["seccomp"])
        else:
            configs = _list_configs(started)
        train, evaluate = map(make_schedule, configs)
        sent = _describe_api(started) | {"train": train, "evaluate": evaluate}
        return outline | {
            "strategy": base.__name__,
            "subclass": "" if type(strategy) is base else type(strategy).__name__,
            "unused": [name for name, has_effect in overrides.items() if not has_effect],
            "optimizer": optimizer,
            "messages": write_messages(sent),
        }

    run_server(folder, order, plan)


def _find_base(strategy: Any) -> type:
    """Find the strategy of Flower that this one is, or extends."""
    parents = type(strategy).__mro__
    name = type(strategy).__name__
    if any("Xgb" in parent.__name__ for parent in parents):
        refuse(f"XGBoost ({name})", "`aios study train` grows boosted trees")
    base, *others = (parent for parent in parents if not is_own(parent))
    if base.__name__.startswith(("DifferentialPrivacy", "DPFedAvg")):
        refuse(f"differential privacy ({name})", "`aios study train --epsilon` has an ε")
    if base.__name__ not in STRATEGIES or not all(issubclass(base, other) for other in others):
        whose = "the app's own" if is_own(strategy) else "the"
        refuse(f"{whose} strategy {name}", f"use {', '.join(STRATEGIES[:-1])} or {STRATEGIES[-1]}")
    return base


def _outline(started: StartedStrategy) -> dict[str, Any]:
    options = vars(started.strategy) | {"evaluate_fn": started.evaluate_fn}
    if not options.get("fraction_train", options.get("fraction_fit")):
        refuse("a strategy that trains at no site")
    functions = "evaluate_fn", "metrics_aggr_fn", "metrics_aggregation_fn"
    ignored = [
        name
        for name, value in options.items()
        if (name in subclasses.FRACTIONS and 0 < value < 1)
        or (name.endswith(functions) and is_own(value))
    ]
    return {"rounds": started.rounds, "ignored": ignored, "skipped": find_skipped()}


def _describe_api(started: StartedStrategy) -> dict[str, Any]:
    if started.is_legacy:
        return {"api": LEGACY_API}
    strategy = started.strategy
    keys = strategy.arrayrecord_key, strategy.configrecord_key, strategy.weighted_by_key
    return {"api": "Message", "keys": keys}


def _list_configs(started: StartedStrategy) -> tuple[RoundConfigs, RoundConfigs]:
    """List what Flower's own classes send for training and for evaluation."""
    strategy, rounds = started.strategy, started.rounds
    numbers = range(1, rounds + 1)
    key = "proximal_mu" if started.is_legacy else "proximal-mu"
    is_proximal = any(parent.__name__ == "FedProx" for parent in type(strategy).__mro__)
    mu = {key: strategy.proximal_mu} if is_proximal else {}
    if started.is_legacy:
        fit, check = strategy.on_fit_config_fn, strategy.on_evaluate_config_fn
        train = [{**(fit(number) if fit else {}), **mu} for number in numbers]
        evaluate = [dict(check(number) if check else {}) for number in numbers]
    else:
        train = [{**started.train_config, **mu}] * rounds
        evaluate = [dict(started.evaluate_config)] * rounds
    return train, evaluate if strategy.fraction_evaluate else [None] * rounds


def _find_start(started: StartedStrategy, client: ClientHost) -> records.NamedArrays:
    if not started.is_legacy:
        return records.arrays_of(started.arrays)
    parameters = started.strategy.initialize_parameters(make_manager())
    if parameters is None:
        return client.ask_parameters()
    return {str(place): records.view_array(data) for place, data in enumerate(parameters.tensors)}
