"""The sandbox's child, but for one graph after another, so that a test starts only one process."""

from compute.exact.graph.loops import Loops
from compute.formats.onnx import sandbox_child
from compute.formats.onnx.sandbox_child import GraphServer


class ForgetfulServer:
    def __init__(self, loops: Loops, _: int, version: int) -> None:
        self._loops, self._version = loops, version

    def reply(self, question: bytes) -> bytes:
        if question != b"forget":
            return self._server.reply(question)
        self._server = GraphServer(self._loops, 1, self._version)
        return b""


if __name__ == "__main__":
    sandbox_child.GraphServer = ForgetfulServer
    sandbox_child.main()
