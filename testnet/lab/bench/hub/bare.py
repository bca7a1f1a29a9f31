"""`python -m testnet.lab.bench.hub.bare FOLDER`: a model behind a bare Starlette endpoint.

It runs on uvicorn, and gives the same outputs as a hub. But it has no receipts, limits or metrics,
and calculates each answer alone, in its event loop.
"""

import json
import socket
import sys

import uvicorn
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from compute.answers.api import DecideSkill
from compute.answers.skills import ReadQuestion
from compute.export.api import load_model
from compute.hub.api import THRESHOLD
from p2p_aios.types.answers import ModelQuestion
from p2p_aios.types.learning import METRIC_ONE


def serve_bare(folder: str) -> None:
    skill = DecideSkill(load_model(folder))
    question = ModelQuestion(skill.skill, b"", 0, round(THRESHOLD * METRIC_ONE))

    async def answer(request: Request) -> JSONResponse:
        asked = ReadQuestion(question, (await request.json())["arguments"])
        return JSONResponse({"output": skill.answer([asked])[0]})

    app = Starlette(routes=[Route("/agents/{name}", answer, methods=["POST"])])
    # asyncio switches Nagle's algorithm off only for a socket that names its protocol.
    with socket.socket(proto=socket.IPPROTO_TCP) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        print(json.dumps({"url": f"http://127.0.0.1:{listener.getsockname()[1]}"}), flush=True)
        uvicorn.Server(uvicorn.Config(app, log_level="warning")).run([listener])


if __name__ == "__main__":
    serve_bare(sys.argv[1])
