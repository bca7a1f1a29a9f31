"""The script that runs in the environment of a Flower app. It imports nothing of AIOS.

    python -I host.py FOLDER

FOLDER has `order`, a JSON object, and the app's files in `code`. The answer is the file `reply`.
The files `arrays` and `state` are read, and written again.

- `record` runs the ServerApp until it starts its strategy, and notes what that would send.
- `step` hands such messages to the ClientApp, as a SuperNode does.

AIOS imports the format of arrays from here, so Flower is imported only when it is needed.
"""

import ast
import gc
import json
import linecache
import math
import pickle
import pkgutil
import sys
import time
import traceback
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from types import FrameType
from typing import Any, Final, NoReturn

STRATEGIES: Final = ("FedAvg", "FedAvgM", "FedProx")
MASKING_MODS: Final = ("secagg_mod", "secaggplus_mod")
TYPES: Final = ("b1", "u1", "i1", "u2", "i2", "u4", "i4", "u8", "i8", "f2", "f4", "f8")
TTL_S: Final = 365 * 86_400.0

NamedArrays = Mapping[str, Any]


class HostAnswer(BaseException):
    """Leaves the app's code with a reply, past its `except Exception`."""


def pack_arrays(arrays: NamedArrays) -> bytes:
    """A line of JSON with names, types and shapes, and then the values, little-endian."""
    head = [(name, array.dtype.str[1:], array.shape) for name, array in arrays.items()]
    values = (array.astype(array.dtype.newbyteorder("<")).tobytes() for array in arrays.values())
    return b"".join([json.dumps(head).encode(), b"\n", *values])


def unpack_arrays(data: bytes) -> NamedArrays:
    """Raises ValueError, TypeError."""
    import numpy as np

    arrays, start = {}, data.index(b"\n") + 1
    for name, kind, shape in json.loads(data[:start]):
        if kind not in TYPES or min(shape, default=0) < 0:
            raise ValueError("an array has no real numbers")
        array = np.frombuffer(data, f"<{kind}", math.prod(shape), start)
        arrays[str(name)], start = array.reshape(shape), start + array.nbytes
    return arrays


class AppHost:
    def __init__(self, folder: Path, order: dict[str, Any]) -> None:
        # Collections among Flower's modules would take a quarter of the time of a short step.
        gc.disable()
        from flwr.app import Context, RecordDict

        pkgutil.resolve_name("flwr.clientapp")
        gc.freeze()
        gc.enable()
        self._folder, self._order = folder, order
        state = (folder / "state").read_bytes()
        self._context = Context(
            run_id=order["run"],
            node_id=order["site"] + 2,
            node_config=order["node_config"],
            state=pickle.loads(state) if state else RecordDict(),
            run_config=order["run_config"],
        )
        with suppress(ImportError):  # Without it, later releases of Flower make no new Message.
            identity = pkgutil.resolve_name("flwr.supercore.task_identity:TaskIdentity")
            identity.task_id, identity.run_id, identity.node_id = 1, order["run"], order["site"] + 2
        self._client = _load_client(order["clientapp"])

    def step(self) -> dict[str, Any]:
        """Evaluate the weights of the last round, and train on them, as far as the order says."""
        order, reply = self._order, {}
        arrays = unpack_arrays((self._folder / "arrays").read_bytes())
        sent = json.loads(order["messages"], object_hook=_read_bytes)
        for phase, number in order["phases"]:
            has_function = (
                self._client._call or f"{phase}.default" in self._client._registered_funcs
            )
            if sent[phase] and (has_function or phase == "train"):
                config = sent[phase][min(number, len(sent[phase])) - 1]
                talk = self._talk_legacy if sent["api"] == "NumPyClient" else self._talk
                reply[phase] = talk(phase, number, arrays, config, sent)
        (self._folder / "state").write_bytes(pickle.dumps(self._context.state))
        return reply

    def record(self) -> NoReturn:
        from flwr.app import Context, RecordDict
        from flwr.server import ServerApp, workflow
        from flwr.server.server import Server, init_defaults
        from flwr.serverapp.strategy import Strategy

        def start_grid(**parts: Any) -> None:
            del parts["grid"]
            server, config = init_defaults(**parts)
            if type(server) is not Server:
                _unsupported(f"the app's own server {type(server).__name__}")
            self._record_legacy(server.strategy, config.num_rounds)

        def run_workflow(flow: Any, grid: Any, context: Any) -> None:
            del grid
            for part in (flow.fit_workflow, flow.evaluate_workflow):
                name = getattr(part, "__name__", type(part).__name__)
                if isinstance(part, workflow.SecAggPlusWorkflow):
                    _refuse_masking(name)
                if _is_own(part):
                    _unsupported(f"the app's own workflow {name}")
            self._record_legacy(context.strategy, context.config.num_rounds)

        def start(strategy: Any, *given: Any, **named: Any) -> None:
            self._record(strategy, *given, **named)

        Strategy.start, workflow.DefaultWorkflow.__call__ = start, run_workflow
        vars(sys.modules[ServerApp.__module__])["start_grid"] = start_grid
        context = Context(self._order["run"], 1, {}, RecordDict(), self._order["run_config"])
        pkgutil.resolve_name(self._order["serverapp"])(_IdleGrid(self._order["sites"]), context)
        _unsupported("a ServerApp that starts no strategy")

    def _record(
        self,
        strategy: Any,
        grid: Any,
        initial_arrays: Any,
        num_rounds: int = 3,
        timeout: float = 0,
        train_config: Any = None,
        evaluate_config: Any = None,
        evaluate_fn: Any = None,
    ) -> NoReturn:
        """In place of `Strategy.start`."""
        del grid, timeout
        _check_strategy(strategy)
        train, evaluate = dict(train_config or {}), dict(evaluate_config or {})
        if hasattr(strategy, "proximal_mu"):
            train["proximal-mu"] = strategy.proximal_mu
        keys = strategy.arrayrecord_key, strategy.configrecord_key, strategy.weighted_by_key
        sent = {"api": "Message", "keys": keys, "train": [train], "evaluate": [evaluate]}
        strategy.evaluate_fn = evaluate_fn
        self._answer(
            strategy, _arrays_of(initial_arrays), self._order["rounds"] or num_rounds, sent
        )

    def _record_legacy(self, strategy: Any, rounds: int) -> NoReturn:
        from flwr.app import ConfigRecord
        from flwr.common import parameters_to_ndarrays

        _check_strategy(strategy)
        rounds = self._order["rounds"] or rounds
        numbers = range(1, min(rounds, self._order["rounds_max"]) + 1)
        mu = {"proximal_mu": strategy.proximal_mu} if hasattr(strategy, "proximal_mu") else {}
        fit, evaluate = strategy.on_fit_config_fn, strategy.on_evaluate_config_fn
        sent: dict[str, Any] = {"api": "NumPyClient"}
        sent["train"] = [{**(fit(number) if fit else {}), **mu} for number in numbers]
        sent["evaluate"] = [dict(evaluate(number) if evaluate else {}) for number in numbers]
        for configs in (sent["train"], sent["evaluate"]):
            while len(configs) > 1 and configs[-1] == configs[-2]:
                configs.pop()
        if strategy.initial_parameters is None:
            asked = {"getparametersins.config": ConfigRecord()}
            arrays = _arrays_of(
                self._ask("get_parameters", 0, asked)["getparametersres.parameters"]
            )
        else:
            values = parameters_to_ndarrays(strategy.initial_parameters)
            arrays = {str(place): array for place, array in enumerate(values)}
        self._answer(strategy, arrays, rounds, sent)

    def _answer(self, strategy: Any, arrays: NamedArrays, rounds: int, sent: Any) -> NoReturn:
        options = vars(strategy)
        if not options.get("fraction_train", options.get("fraction_fit")):
            _unsupported("a strategy that trains at no site")
        if not options["fraction_evaluate"]:
            sent["evaluate"] = []
        ignored = [
            name
            for name, value in options.items()
            if (name.startswith("fraction_") and 0 < value < 1)
            or (name.endswith(("evaluate_fn", "aggr_fn", "aggregation_fn")) and _is_own(value))
        ]
        (self._folder / "arrays").write_bytes(pack_arrays(arrays))
        messages = json.dumps(sent, default=lambda data: {"$bytes": data.hex()})
        plan = {"strategy": type(strategy).__name__, "rounds": rounds, "ignored": ignored}
        plan["skipped"] = _find_skipped()
        raise HostAnswer(plan | {"messages": messages, "momentum": options.get("server_momentum")})

    def _talk(self, phase: str, number: int, arrays: NamedArrays, config: Any, sent: Any) -> Any:
        from flwr.app import ConfigRecord

        arrays_key, config_key, weight_key = sent["keys"]
        config = ConfigRecord({**config, "server-round": number})
        content = self._ask(phase, number, {arrays_key: _record_of(arrays), config_key: config})
        records = [dict(record) for record in content.metric_records.values()]
        if len(records) != 1 or not isinstance(records[0].get(weight_key), int | float):
            _unfit(f"{phase} must return one MetricRecord, with a number {weight_key!r}")
        if phase == "train":
            self._keep_arrays(list(content.array_records.values()))
        return records[0].pop(weight_key), records[0]

    def _talk_legacy(
        self, phase: str, number: int, arrays: NamedArrays, config: Any, _: Any
    ) -> Any:
        from flwr.app import ConfigRecord

        verb = "fit" if phase == "train" else phase
        records = {"parameters": _record_of(arrays), "config": ConfigRecord(config)}
        content = self._ask(phase, number, {f"{verb}ins.{key}": records[key] for key in records})
        if content[f"{verb}res.status"]["code"]:
            return _unfit("the client has no working fit") if phase == "train" else (0, {})
        metrics = {**content[f"{verb}res.metrics"], **content.get("evaluateres.loss", {})}
        if phase == "train":
            self._keep_arrays([content["fitres.parameters"]])
        numbers = {name: it for name, it in metrics.items() if isinstance(it, int | float)}
        return content[f"{verb}res.num_examples"]["num_examples"], numbers

    def _ask(self, kind: str, number: int, records: dict[str, Any]) -> Any:
        from flwr.app import Message, Metadata, RecordDict

        self._order["doing"], context = f"{kind} of round {number}", self._context
        route = context.run_id, f"{kind}-{number}", 1, context.node_id, "", str(number)
        metadata = Metadata(*route, time.time(), TTL_S, kind)
        reply = self._client(Message(content=RecordDict(records), metadata=metadata), context)
        if reply.has_error():
            raise RuntimeError(f"the app has replied with an error: {reply.error.reason}")
        return reply.content

    def _keep_arrays(self, records: list[Any]) -> None:
        if len(records) != 1:
            _unfit("train must return one ArrayRecord")
        (self._folder / "arrays").write_bytes(pack_arrays(_arrays_of(records[0])))


class _IdleGrid:
    def __init__(self, sites: int) -> None:
        self.get_node_ids = lambda: list(range(2, sites + 2))

    def __getattr__(self, name: str) -> NoReturn:
        _unsupported(f"the app's own loop, which uses Grid.{name},")


def _find_skipped() -> tuple[str, bool]:
    """Find where the ServerApp is left if code may follow, and whether that code uses the Grid.

    The code is read and not run, because it would save the start weights as the final model.
    """
    frames = [
        frame
        for frame, _ in traceback.walk_stack(sys._getframe())
        if frame.f_globals.get("__name__", "").partition(".")[0] not in ("flwr", __name__)
    ]
    has_more = uses_grid = False
    for frame in frames:
        grids = {name for name, value in frame.f_locals.items() if type(value) is _IdleGrid}
        later = _read_later_code(frame)
        has_more |= later != []
        nodes = (node for part in later or () for node in ast.walk(part))
        uses_grid |= any(isinstance(node, ast.Name) and node.id in grids for node in nodes)
    if not has_more:
        return "", False
    return f"{Path(frames[0].f_code.co_filename).name}, line {frames[0].f_lineno}", uses_grid


def _read_later_code(frame: FrameType) -> list[ast.AST] | None:
    """What a function may still run after its current call. None if its source is not found."""
    code, line = frame.f_code, frame.f_lineno
    for node in ast.walk(ast.parse("".join(linecache.getlines(code.co_filename)))):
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


def _load_client(reference: str) -> Any:
    from flwr.clientapp import ClientApp

    # All mods pass through this function, also those of a single decorator.
    names = vars(sys.modules[ClientApp.__module__])
    make_ffn = names["make_ffn"]

    def check_mods(function: Any, mods: list[Any]) -> Any:
        for name in (getattr(mod, "__name__", "") for mod in mods):
            if name in MASKING_MODS:
                _refuse_masking(name)
        return make_ffn(function, mods)

    names["make_ffn"] = check_mods
    return pkgutil.resolve_name(reference)


def _check_strategy(strategy: Any) -> None:
    name = type(strategy).__name__
    others = f"use {', '.join(STRATEGIES[:-1])} or {STRATEGIES[-1]}"
    if any("Xgb" in base.__name__ for base in type(strategy).__mro__):
        _unsupported(f"XGBoost ({name})", "`aios study train` grows boosted trees")
    if _is_own(strategy):
        _unsupported(f"the app's own strategy {name}", others)
    if name.startswith(("DifferentialPrivacy", "DPFedAvg")):
        _unsupported(f"differential privacy ({name})", "`aios study train --epsilon` has an ε")
    if name not in STRATEGIES:
        _unsupported(f"the strategy {name}", others)
    if getattr(strategy, "server_learning_rate", 1) != 1:
        _unsupported(f"{name} with a server_learning_rate other than 1")


def _is_own(part: Any) -> bool:
    return part is not None and not getattr(part, "__module__", "").startswith("flwr.")


def _record_of(arrays: NamedArrays) -> Any:
    from flwr.app import Array, ArrayRecord

    return ArrayRecord({name: Array(array) for name, array in arrays.items()})


def _arrays_of(record: Any) -> NamedArrays:
    arrays = {name: array.numpy() for name, array in record.items() if array.data}
    if any(array.dtype.str[1:] not in TYPES for array in arrays.values()):
        _unfit("all arrays must have real numbers of at most 64 bits")
    return arrays


def _read_bytes(value: dict[str, Any]) -> Any:
    return bytes.fromhex(value["$bytes"]) if "$bytes" in value else value


def _refuse_masking(name: str) -> NoReturn:
    _unsupported(f"Flower's own masking ({name})", "remove it: a study masks all sums itself")


def _unsupported(what: str, instead: str = "") -> NoReturn:
    why = f"{what} cannot run in a study{'; ' if instead else ''}{instead}"
    raise HostAnswer({"refusal": "flower_unsupported", "why": why})


def _unfit(why: str) -> NoReturn:
    raise HostAnswer({"refusal": "flower_reply_unfit", "why": why})


def main(folder: Path) -> None:
    order = json.loads((folder / "order").read_bytes())
    sys.path[:0] = [str(folder / "code"), str(folder / "code" / "src")]
    try:
        reply = getattr(AppHost(folder, order), order["action"])()
    except HostAnswer as answer:
        (reply,) = answer.args
    except (Exception, SystemExit) as fault:  # noqa: BLE001  # boundary: the app's own code
        reply = {"error": type(fault).__name__, "doing": order.get("doing", "loading")}
        reply["details"] = traceback.format_exc()
    (folder / "draft").write_text(json.dumps(reply))
    (folder / "draft").rename(folder / "reply")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
