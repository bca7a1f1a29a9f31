"""Hands messages to the ClientApp, as a SuperNode does."""

import gc
import pickle
import pkgutil
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from compute.flower.hosted import records
from compute.flower.hosted.answers import refuse_masking, refuse_reply
from compute.flower.hosted.configs import find_config, read_messages

MASKING_MODS: Final = ("secagg_mod", "secaggplus_mod")
TTL_S: Final = 365 * 86_400.0
LEGACY_API: Final = "NumPyClient"


@dataclass(frozen=True)
class Exchange:
    """How the arrays reach the app, and where its trained ones go."""

    sent: Mapping[str, Any]
    """What the strategy would send. See `plans`."""
    load: Callable[[], Any]
    """Makes a new ArrayRecord for each message, because an app may empty it."""
    keep: Callable[[records.NamedArrays], object]


def take_turn(folder: Path, order: dict[str, Any]) -> dict[str, Any]:
    """Evaluate the weights of the last round, and train on them, as far as the order says."""
    del folder
    host, sent = ClientHost(order, order["own"]), read_messages(order["messages"])
    trained, own = map(Path, order["writes"])
    exchange = Exchange(
        sent,
        lambda: records.read_record(Path(order["weights"])),
        lambda arrays: records.save_arrays(trained, arrays),
    )
    reply = {}
    for phase, number in order["phases"]:
        if (config := find_config(sent[phase], number)) is not None and host.serves(phase):
            reply[phase] = host.talk(phase, number, config, exchange)
    host.save_state(own)
    return reply


class ClientHost:
    def __init__(self, order: dict[str, Any], state: str | None = None) -> None:
        # Collections among Flower's modules would take a quarter of the time of a short step.
        gc.disable()
        from flwr.app import Context, RecordDict

        pkgutil.resolve_name("flwr.clientapp")
        gc.freeze()
        gc.enable()
        self._order = order
        self._context = Context(
            run_id=order["run"],
            node_id=order["site"] + 2,
            node_config=order["node_config"],
            state=_load_state(state) if state else RecordDict(),
            run_config=order["run_config"],
        )
        with suppress(ImportError):  # Without it, later releases of Flower make no new Message.
            identity = pkgutil.resolve_name("flwr.supercore.task_identity:TaskIdentity")
            identity.task_id, identity.run_id, identity.node_id = 1, order["run"], order["site"] + 2
        self._client = _load_client(order["clientapp"])

    def serves(self, phase: str) -> bool:
        """An app need not evaluate."""
        is_registered = f"{phase}.default" in self._client._registered_funcs
        return phase == "train" or is_registered or bool(self._client._call)

    def talk(self, phase: str, number: int, config: Any, exchange: Exchange) -> Any:
        """Returns the site's weight in the mean, and its metrics."""
        talk = self._talk_legacy if exchange.sent["api"] == LEGACY_API else self._talk
        return talk(phase, number, config, exchange)

    def ask_parameters(self) -> records.NamedArrays:
        from flwr.app import ConfigRecord

        content = self._ask("get_parameters", 0, {"getparametersins.config": ConfigRecord()})
        return records.arrays_of(content["getparametersres.parameters"])

    def save_state(self, path: Path) -> None:
        path.touch(0o600)
        with path.open("wb") as file:
            pickle.dump(self._context.state, file)

    def _talk(self, phase: str, number: int, config: Any, exchange: Exchange) -> Any:
        from flwr.app import ConfigRecord

        arrays_key, config_key, weight_key = exchange.sent["keys"]
        config = ConfigRecord({**config, "server-round": number})
        content = self._ask(phase, number, {arrays_key: exchange.load(), config_key: config})
        metrics = [dict(record) for record in content.metric_records.values()]
        if len(metrics) != 1 or not isinstance(metrics[0].get(weight_key), int | float):
            refuse_reply(f"{phase} must return one MetricRecord, with a number {weight_key!r}")
        if phase == "train":
            if len(content.array_records) != 1:
                refuse_reply("train must return one ArrayRecord")
            exchange.keep(records.arrays_of(*content.array_records.values()))
        return metrics[0].pop(weight_key), metrics[0]

    def _talk_legacy(self, phase: str, number: int, config: Any, exchange: Exchange) -> Any:
        from flwr.app import ConfigRecord

        verb = "fit" if phase == "train" else phase
        asked = {
            f"{verb}ins.parameters": exchange.load(),
            f"{verb}ins.config": ConfigRecord(config),
        }
        content = self._ask(phase, number, asked)
        if content[f"{verb}res.status"]["code"]:
            return refuse_reply("the client has no working fit") if phase == "train" else (0, {})
        metrics = {**content[f"{verb}res.metrics"], **content.get("evaluateres.loss", {})}
        if phase == "train":
            exchange.keep(records.arrays_of(content["fitres.parameters"]))
        numbers = {name: it for name, it in metrics.items() if isinstance(it, int | float)}
        return content[f"{verb}res.num_examples"]["num_examples"], numbers

    def _ask(self, kind: str, number: int, asked: dict[str, Any]) -> Any:
        from flwr.app import Message, Metadata, RecordDict

        self._order["doing"], context = f"{kind} of round {number}", self._context
        route = context.run_id, f"{kind}-{number}", 1, context.node_id, "", str(number)
        metadata = Metadata(*route, time.time(), TTL_S, kind)
        reply = self._client(Message(content=RecordDict(asked), metadata=metadata), context)
        if reply.has_error():
            raise RuntimeError(f"the app has replied with an error: {reply.error.reason}")
        return reply.content


def _load_state(path: str) -> Any:
    with open(path, "rb") as file:
        return pickle.load(file)


def _load_client(reference: str) -> Any:
    from flwr.clientapp import ClientApp

    # All mods pass through this function, also those of a single decorator.
    names = vars(sys.modules[ClientApp.__module__])
    make_ffn = names["make_ffn"]

    def check_mods(function: Any, mods: list[Any]) -> Any:
        for name in (getattr(mod, "__name__", "") for mod in mods):
            if name in MASKING_MODS:
                refuse_masking(name)
        return make_ffn(function, mods)

    names["make_ffn"] = check_mods
    return pkgutil.resolve_name(reference)
