"""The program that runs a stranger's graph. It compiles, fences itself, and only then reads.

question                    reply
each blob of the graph      nothing, and after the last one the cost of loading
a ceiling, with feeds       the first outcome of these rows
nothing                     their next outcome
"""

import sys
from collections.abc import Iterator

import numpy as np

from compute.exact.graph.form import Cost
from compute.exact.graph.known import checked_loops
from compute.exact.graph.loading import check_graph
from compute.exact.graph.loops import Loops
from compute.exact.graph.meter import failed
from compute.exact.graph.program import Outcome, Program
from compute.formats.onnx.canonical import decode_graph
from compute.formats.onnx.outcomes import bound_outcomes, encode_outcome
from compute.formats.onnx.packing import unpack
from p2p_aios.codec import cbor
from p2p_aios.errors import Unavailable
from p2p_aios.system.sandbox.inside import ProcessLimits, serve_replies, tell_fault


class GraphServer:
    def __init__(self, loops: Loops, blob_count: int, version: int) -> None:
        self._loops, self._blob_count, self._version = loops, blob_count, version
        self._blobs: list[bytes] = []
        self._input_count = 0
        self._program: Program | None = None
        self._outcomes: Iterator[Outcome] = iter(())

    def reply(self, question: bytes) -> bytes:
        if self._program is None:
            return self._load(question)
        if question:
            limits, feeds = unpack([question])
            if len(feeds) != self._input_count:  # A further one would replace a prepared weight.
                fault = failed("the graph has other inputs than its document")
                return encode_outcome(Outcome(np.arange(len(feeds[0])), (), Cost(0, 0), fault))
            ceiling = Cost(*limits)
            self._outcomes = bound_outcomes(self._program.run(feeds, ceiling), ceiling)
        return encode_outcome(next(self._outcomes))

    def _load(self, blob: bytes) -> bytes:
        self._blobs.append(blob)
        if len(self._blobs) < self._blob_count:
            return b""
        graph = decode_graph(self._blobs)
        check_graph(graph, self._version)
        self._program, self._input_count = Program(graph, self._loops), graph.inputs
        self._blobs.clear()
        return cbor.encode([*self._program.loading_cost])


def main() -> None:
    blob_count, version, memory_bytes, processor_s = map(int, sys.argv[1:])
    try:
        server = GraphServer(checked_loops(), blob_count, version)
    except Unavailable as fault:
        tell_fault(fault)
    else:
        serve_replies(server.reply, ProcessLimits(memory_bytes, processor_s))


if __name__ == "__main__":
    main()
