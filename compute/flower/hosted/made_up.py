"""The messages of a `rehearsal`, in each of Flower's two APIs."""

import copy
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from compute.flower.hosted.answers import refuse
from compute.flower.hosted.later_code import IdleGrid
from compute.flower.hosted.records import NUMPY
from compute.flower.hosted.server import StartedStrategy

LOOKS_MAX: Final = 8

Fingerprint = list[tuple[str, bytes]]
"""The names and bytes of arrays. They are shared, so that a comparison mostly costs nothing."""


class MadeReply(NamedTuple):
    weights: Any
    examples: int
    metrics: Mapping[str, float]


class SentMessage(NamedTuple):
    site: int
    weights: Fingerprint | None
    """None if the message is not of the usual form."""
    config: Mapping[str, Any]


def fingerprint(record: Any) -> Fingerprint:
    return [(name, array.data) for name, array in record.items()]


def make_manager() -> Any:
    """Make an empty ClientManager that never waits for more clients."""
    from flwr.server import SimpleClientManager

    manager = SimpleClientManager()
    manager.wait_for = lambda *_, **__: False
    return manager


class MessageTalk:
    def __init__(self, strategy: Any, started: StartedStrategy, sites: int) -> None:
        from flwr.app import ConfigRecord

        self._keys = strategy.arrayrecord_key, strategy.configrecord_key
        self._weight_key, self._sites = strategy.weighted_by_key, sites
        # As in Flower's loop, all rounds get the same records, so that a change stays.
        configs = copy.deepcopy((started.train_config, started.evaluate_config))
        train, evaluate = (it or ConfigRecord() for it in configs)
        self._configs = {"train": train, "evaluate": evaluate}
        self._asked: list[Any] = []

    def configure(
        self, method: Callable[..., Any], phase: str, number: int, weights: Any
    ) -> list[SentMessage]:
        grid = _make_grid(self._sites)
        messages = method(number, _copy_record(weights), self._configs[phase], grid)
        self._asked = sorted(messages, key=lambda message: message.metadata.dst_node_id)
        sent = []
        for message in self._asked:
            content, site = message.content, message.metadata.dst_node_id - 2
            config = copy.deepcopy(dict(content.config_records.get(self._keys[1], {})))
            is_usual = (
                set(content) == set(self._keys)
                and message.metadata.message_type in (phase, f"{phase}.default")
                and config.pop("server-round", number) == number
            )
            arrays = fingerprint(content[self._keys[0]]) if is_usual else None
            sent.append(SentMessage(site, arrays, config))
        return sent

    def aggregate(
        self, method: Callable[..., Any], phase: str, number: int, made: Sequence[MadeReply]
    ) -> Fingerprint | None:
        from flwr.app import Message, MetricRecord, RecordDict

        replies = []
        for asked, reply in zip(self._asked, made, strict=True):
            content = {"metrics": MetricRecord({**reply.metrics, self._weight_key: reply.examples})}
            if phase == "train":
                content[self._keys[0]] = _copy_record(reply.weights)
            replies.append(Message(RecordDict(content), reply_to=asked))
        returned = method(number, replies)
        return fingerprint(returned[0] or {}) if phase == "train" else None

    def read_replies(self, server_round: int, replies: Any) -> list[tuple[int, Fingerprint]]:
        del server_round
        return [
            (metrics[self._weight_key], fingerprint(arrays))
            for reply in replies
            for metrics in reply.content.metric_records.values()
            for arrays in reply.content.array_records.values()
        ]

    def make_mean(self, phase: str, weights: Any, metrics: Mapping[str, float]) -> Any:
        from flwr.app import MetricRecord

        record = MetricRecord(dict(metrics))
        return (_copy_record(weights), record) if phase == "train" else record


class LegacyTalk:
    def __init__(self, strategy: Any, started: StartedStrategy, sites: int) -> None:
        del strategy, started
        self._manager = make_manager()
        self._clients = [_MadeClient(cid=str(it + 2), node_id=it + 2) for it in range(sites)]
        for client in self._clients:
            self._manager.register(client)

    def configure(
        self, method: Callable[..., Any], phase: str, number: int, weights: Any
    ) -> list[SentMessage]:
        del phase
        parameters = _make_parameters(weights)
        pairs = method(server_round=number, parameters=parameters, client_manager=self._manager)
        return [
            SentMessage(client.node_id - 2, _name_tensors(asked.parameters), dict(asked.config))
            for client, asked in pairs or ()
        ]

    def aggregate(
        self, method: Callable[..., Any], phase: str, number: int, made: Sequence[MadeReply]
    ) -> Fingerprint | None:
        from flwr.common import Code, EvaluateRes, FitRes, Status

        results = []
        for client, reply in zip(self._clients, made, strict=True):
            status, rest = Status(Code.OK, ""), (reply.examples, dict(reply.metrics))
            if phase == "train":
                results.append((client, FitRes(status, _make_parameters(reply.weights), *rest)))
            else:
                results.append((client, EvaluateRes(status, reply.metrics["loss"], *rest)))
        mean, _ = method(number, results, [])
        return _name_tensors(mean) if phase == "train" and mean else None

    def read_replies(
        self, server_round: int, results: Any, failures: Any
    ) -> list[tuple[int, Fingerprint]]:
        del server_round, failures
        return [(result.num_examples, _name_tensors(result.parameters)) for _, result in results]

    def make_mean(self, phase: str, weights: Any, metrics: Mapping[str, float]) -> Any:
        return _make_parameters(weights) if phase == "train" else metrics["loss"], dict(metrics)


class _MadeClient(SimpleNamespace):
    """In place of a ClientProxy."""

    def __hash__(self) -> int:  # type: ignore[override]
        return int(self.node_id)


def _make_grid(sites: int) -> IdleGrid:
    """Make a Grid for one call. Flower would wait for missing nodes without an end."""
    grid, looks = IdleGrid(sites), count()
    nodes = range(2, sites + 2)

    def list_nodes() -> list[int]:
        if next(looks) > sites + LOOKS_MAX:
            refuse(f"a strategy that waits for more than the {sites} sites")
        return [*nodes]

    grid.get_node_ids = list_nodes
    return grid


def _copy_record(record: Any) -> Any:
    from flwr.app import Array, ArrayRecord

    parts = record.items()
    return ArrayRecord({name: Array(it.dtype, it.shape, it.stype, it.data) for name, it in parts})


def _make_parameters(record: Any) -> Any:
    from flwr.common import Parameters

    return Parameters([array.data for array in record.values()], NUMPY)


def _name_tensors(parameters: Any) -> Fingerprint:
    return [(str(place), data) for place, data in enumerate(parameters.tensors)]
