"""Learns with the Ray actors of a node's compute gateway, for `aios bench learning`.

    python -m testnet.lab.bench.learning.classroom (batched | single) LESSON ROUNDS

It starts the head of a Ray cluster, as `aios worker head` does, and one actor for each core. The
clients live in these actors. With `single`, there is a call for each client. It trains with
`compute.training.trainer`, as a contributor does. With `batched`, there is a call for each
actor. Its clients learn together, as in other simulations of AIOS. The updates are combined and the
models are scored in exact integers, as in a learning task. Consensus, signatures and the agents of
the contributors are not part of this.

It prints a line of JSON with the accuracy and the time after each round.
"""

import asyncio
import os
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import numpy as np

from compute.cluster.environment import ensure_token, is_listening, set_environment, short_folder
from compute.cluster.raylet import Raylet, RayletConfig, head_arguments
from compute.exact.aggregation.aggregate import aggregate, next_model
from compute.exact.parameters import read_model, write_parameters
from compute.exact.quantize import Int32s, quantize
from compute.exact.shard import make_shard
from compute.models.evaluate import evaluate
from p2p_aios.errors import Unavailable
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.gateway import Handlers
from p2p_aios.units import ZERO_HASH
from testnet.folder.ports import choose_ports
from testnet.lab.bench.learning.pupils import (
    MODEL,
    TrainClients,
    read_updates,
    train_client,
    train_together,
)
from testnet.lab.bench.peers.lesson import LearningRecord, Lesson, load

NODE_IP: Final = "127.0.0.9"
"""Ray does not accept 127.0.0.1."""
ACTORS: Final = 2
CALL_S_MAX: Final = 600.0
START_S_MAX: Final = 120.0
POLL_S: Final = 0.2


@contextmanager
def open_head(cpus: int) -> Iterator[str]:
    """Run the head of a Ray cluster. Gives its address."""
    with tempfile.TemporaryDirectory() as name:
        home = Path(name)
        folder = short_folder(home)
        config = RayletConfig(folder, NODE_IP, home / "token", home / "ray.log", cpus, is_lean=True)
        ensure_token(config.token_file)
        (port,) = choose_ports(1)
        address = f"{NODE_IP}:{port}"
        head = Raylet(config, head_arguments(config, port), watched="gcs_server,raylet")
        set_environment(os.environ, config.token_file)
        try:
            head.start()
            _wait_for(head, address)
            yield address
        finally:
            head.stop()


async def learn(
    path: str, lesson: Lesson, rounds: int, is_batched: bool, record: LearningRecord
) -> None:
    """Train for some rounds, in a process that is connected to a Ray cluster."""
    # Imported here: it loads ray, which reads the environment.
    from compute.cluster.calls import Cluster, carry

    clusters = [Cluster(Handlers({})) for _ in range(ACTORS)]
    clients = range(len(lesson.y))
    groups = [clients[i::ACTORS] for i in range(ACTORS)] if is_batched else [[i] for i in clients]
    train, read = (train_together, read_updates) if is_batched else (train_client, _read_one)
    shard = make_shard(lesson.test_x, lesson.test_y)
    model = quantize(lesson.base)
    weights = [lesson.y.shape[1]] * len(clients)
    for number in range(rounds):
        base = carry(write_parameters(model))
        answers = await asyncio.gather(
            *(
                clusters[index % ACTORS].compute(
                    train, TrainClients(path, tuple(group), number), [base], CALL_S_MAX
                )
                for index, group in enumerate(groups)
            )
        )
        updates = np.concatenate([read(answer.blobs[0]) for answer in answers])
        found = aggregate(Aggregation(AggregationRule.WEIGHTED_MEAN), updates, weights, ZERO_HASH)
        model = next_model(model, found.delta)
        score = evaluate(MODEL, model, shard)
        record.add(score.correct / score.rows)


def main(arguments: Sequence[str]) -> None:
    mode, path, rounds = arguments
    record = LearningRecord()
    with open_head(ACTORS) as address:
        import ray

        from compute.cluster.driver import open_driver

        open_driver(address, NODE_IP)
        asyncio.run(learn(path, load(path), int(rounds), mode == "batched", record))
        ray.shutdown()  # a driver without its head is ended before it has flushed its output
    record.write()


def _read_one(blob: bytes) -> Int32s:
    return read_model(blob, MODEL)[np.newaxis]


def _wait_for(head: Raylet, address: str) -> None:
    """Raises Unavailable(`ray_failed`)."""
    gives_up_at = time.monotonic() + START_S_MAX
    while not is_listening(address):
        if head.exit_code() is not None or time.monotonic() > gives_up_at:
            raise Unavailable("ray_failed", head.why_ended())
        time.sleep(POLL_S)


if __name__ == "__main__":
    main(sys.argv[1:])
