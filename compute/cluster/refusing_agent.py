"""Answers a lean raylet in place of Ray's agent for runtime environments.

A raylet ends if that agent does not answer. With a refusal, only the task fails.
"""

from http.server import BaseHTTPRequestHandler
from typing import Final

from ray.core.generated import runtime_env_agent_pb2 as messages

from compute.cluster.relay import BackgroundServer

REFUSAL: Final = (
    "the Ray cluster of a testnet runs no task with a runtime_env; "
    "use that of `aios worker join` or `aios worker head`"
)
REQUEST_BYTES_MAX: Final = 1 << 24


class _RefusingHandler(BaseHTTPRequestHandler):
    timeout = 30

    def do_POST(self) -> None:
        self.rfile.read(min(int(self.headers["Content-Length"]), REQUEST_BYTES_MAX))
        if self.path == "/get_or_create_runtime_env":
            reply = messages.GetOrCreateRuntimeEnvReply(
                status=messages.AGENT_RPC_STATUS_FAILED, error_message=REFUSAL
            )
        else:
            reply = messages.DeleteRuntimeEnvIfPossibleReply(status=messages.AGENT_RPC_STATUS_OK)
        self.send_response_only(200)
        self.send_header("Content-Length", str(reply.ByteSize()))
        self.end_headers()
        self.wfile.write(reply.SerializeToString())


def start_refusing(host: str, port: int) -> None:
    """Serve until this process ends."""
    BackgroundServer((host, port), _RefusingHandler).start()
