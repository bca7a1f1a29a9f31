"""A fresh process with one engine, which works only when it is asked, and times itself.

It imports no other engine, so its memory and its start are those of this one.
"""

import pickle
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, Protocol

import numpy as np
import numpy.typing as npt

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from testnet.lab.bench.gguf.peer import PeerEngine, PeerSettings


class Engine(Protocol):
    def use_threads(self, count: int) -> None:
        """Set the threads of the following work. It begins with one."""

    def encode(self, text: str) -> list[int]:
        """The tokens of a prompt."""

    def rewind(self, length: int, chats: int) -> None:
        """Keep so many tokens of the first chat, and give each other chat a copy of them."""

    def extend(self, pieces: Sequence[Sequence[int]], wanted: int) -> npt.NDArray[Any]:
        """Add a piece to each chat. Gives the logits after the last `wanted` tokens of each."""


class Contender:
    def __init__(self, process: "subprocess.Popen[bytes]") -> None:
        self.process = process
        self.processor_s = self.wall_s = 0.0
        """Of the last work."""

    def ask(self, work: str, *arguments: object) -> Any:
        """Have it do one of `_WORKS`. Raises Unavailable(`peer_failed`)."""
        orders: Any = self.process.stdin
        answers: Any = self.process.stdout
        try:
            pickle.dump((work, arguments), orders)
            orders.flush()
            result, self.processor_s, self.wall_s = pickle.load(answers)
        except EOFError, BrokenPipeError, pickle.UnpicklingError:
            raise Unavailable(
                "peer_failed", f"a contender ended during `{work}`; the memory may be too small"
            ) from None
        return result


def open_contender(
    path: Path,
    chats: int,
    context: int,
    peer: PeerSettings | None = None,
    variables: Mapping[str, str] | None = None,
) -> AbstractContextManager[Contender]:
    """Start AIOS, or llama.cpp with these settings, and wait until it has loaded the model."""
    return open_process(partial(_load, path, chats, context, peer), variables)


@contextmanager
def open_process(
    load: Callable[[], object], variables: Mapping[str, str] | None = None
) -> Iterator[Contender]:
    """load: is pickled, and gives an `Engine`, or a writer of answers with `read` and `write`."""
    environment = child_environment() | ONE_THREAD | {"NUMBA_NUM_THREADS": "1", **(variables or {})}
    with subprocess.Popen(
        python_command(__name__), env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        try:
            contender = Contender(process)
            contender.ask("load", load)
            yield contender
        finally:
            process.kill()


def _load(path: Path, chats: int, context: int, peer: PeerSettings | None) -> Engine:
    if peer is not None:
        return PeerEngine(path, chats, context, peer)
    from testnet.lab.bench.gguf.ours import OurEngine

    return OurEngine(path, context)


def _prefill(engine: Engine, tokens: Sequence[int], kept: int = 0) -> int:
    engine.rewind(kept, 1)
    return int(engine.extend([tokens], 1).argmax())


def _decode(engine: Engine, chats: int, steps: int) -> None:
    tokens = list(range(100, 100 + chats))
    for _ in range(steps):
        tokens = engine.extend([[token] for token in tokens], 1).argmax(-1).tolist()


def _score(engine: Engine, tokens: Sequence[int], piece: int, chats: int = 1) -> npt.NDArray[Any]:
    """The logits after each token, when they come in pieces, and beside other chats."""
    engine.rewind(0, chats)
    pieces = [tokens[start : start + piece] for start in range(0, len(tokens), piece)]
    batches = ([own, *([chat] * len(own) for chat in range(1, chats))] for own in pieces)
    return np.concatenate(
        [engine.extend(own, len(own[0]))[: len(own[0])].astype(np.float32) for own in batches]
    )


_WORKS: Final[dict[str, Any]] = {
    "threads": lambda engine, count: engine.use_threads(count),
    "rewind": lambda engine, length, chats: engine.rewind(length, chats),
    "answer": lambda engine, text: _prefill(engine, engine.encode(text)),
    "prefill": _prefill,
    "decode": _decode,
    "score": _score,
    "hash": lambda *arguments: sha256(_score(*arguments).tobytes()).hexdigest(),
    "read": lambda writer, prompt: writer.read(prompt),
    "write": lambda writer, order, drafts: writer.write(order, drafts),
}


def _serve() -> None:
    _, (load,) = pickle.load(sys.stdin.buffer)
    engine = load()
    answer = None, 0.0, 0.0
    while True:
        pickle.dump(answer, sys.stdout.buffer)
        sys.stdout.buffer.flush()
        work, arguments = pickle.load(sys.stdin.buffer)
        processor_s, wall_s = time.process_time(), time.perf_counter()
        result = _WORKS[work](engine, *arguments)
        answer = result, time.process_time() - processor_s, time.perf_counter() - wall_s


if __name__ == "__main__":
    with suppress(EOFError, KeyboardInterrupt):
        _serve()
