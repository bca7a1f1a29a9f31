"""Learns with the simulation of Flower, which runs its clients on Ray."""

from functools import cache
from typing import Any

from flwr.app import ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg
from flwr.simulation import run_simulation

from .lesson import LearningRecord, Lesson, load

CPUS = 2


def learn(path: str, lesson: Lesson, rounds: int, record: LearningRecord) -> None:
    server = ServerApp()

    @server.main()  # type: ignore[untyped-decorator]
    def serve(grid: Grid, _context: Context) -> None:
        def score(round_number: int, arrays: ArrayRecord) -> MetricRecord:
            accuracy = lesson.accuracy(arrays.to_numpy_ndarrays()[0])
            if round_number:
                record.add(accuracy)
            return MetricRecord({"accuracy": accuracy})

        clients = len(lesson.y)
        FedAvg(fraction_train=1.0, fraction_evaluate=0.0, min_available_nodes=clients).start(
            grid=grid,
            initial_arrays=ArrayRecord([lesson.base]),
            num_rounds=rounds,
            evaluate_fn=score,
        )

    run_simulation(
        server_app=server,
        client_app=make_client(path),
        num_supernodes=len(lesson.y),
        backend_config={
            "init_args": {"num_cpus": CPUS, "include_dashboard": False},
            "client_resources": {"num_cpus": 1, "num_gpus": 0.0},
        },
    )


def make_client(path: str) -> ClientApp:
    """The program of each client. It reads the lesson once in each process."""
    client = ClientApp()

    @client.train()  # type: ignore[untyped-decorator]
    def train(message: Message, context: Context) -> Message:
        lesson = load_once(path)
        number = int(context.node_config["partition-id"])
        seed = 1000 * int(message.content["config"]["server-round"]) + number
        (parameters,) = message.content["arrays"].to_numpy_ndarrays()
        content: dict[str, Any] = {
            "arrays": ArrayRecord([lesson.train(parameters, number, seed)]),
            "metrics": MetricRecord({"num-examples": len(lesson.y[number])}),
        }
        return Message(content=RecordDict(content), reply_to=message)

    return client


@cache
def load_once(path: str) -> Lesson:
    return load(path)
