"""Small models of every kind, and hubs that serve them on loopback."""

import threading
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from functools import partial

import trio

from compute.answers.receipts import parse_receipt
from compute.exact.parameters import write_parameters
from compute.hub.agents import HubAgent
from compute.hub.served import ServedModel
from compute.hub.server import HubSettings, serve_hub
from compute.sdk.agents import recompute_answer
from compute.sdk.answer_checks import AnswerVerification
from p2p_aios.codec.cid import cid_of
from tests.rpc.world import ALICE

ROW = {"age": 70, "town": "Oslo", "joined": "2023-01-05 10:00"}


def served_like(served, model):
    """Another model under the same record. Its receipts can be calculated again, not proven."""
    best = replace(served.manifest.best, cid=cid_of(write_parameters(model.parameters)))
    manifest = replace(served.manifest, best=best, features=model.features.cid)
    return ServedModel(model, manifest, None, served.height)


def agents_of(models, *names):
    return [HubAgent(name, ALICE, replace(models[name])) for name in names or models]


@asynccontextmanager
async def open_hub(agents, client=None, home=None, port=0, **settings):
    """Its URL."""
    async with trio.open_nursery() as nursery:
        own = HubSettings(port=port, **settings)
        yield await nursery.start(serve_hub, agents, own, client, home)
        nursery.cancel_scope.cancel()


@contextmanager
def hub_in_thread(agents, **settings):
    """For clients that block, or need asyncio."""
    opened, is_up = [], threading.Event()

    async def serve():
        try:
            async with open_hub(agents, **settings) as url:
                stop, token = trio.Event(), trio.lowlevel.current_trio_token()
                opened.extend((url, partial(token.run_sync_soon, stop.set)))
                is_up.set()
                await stop.wait()
        finally:
            is_up.set()

    thread = threading.Thread(target=trio.run, args=[serve])
    thread.start()
    is_up.wait()
    url, stop = opened
    try:
        yield url
    finally:
        stop()
        thread.join()


def checked_output(receipt, served):
    """The output of a receipt that is signed and true."""
    parsed = parse_receipt(receipt)
    assert parsed.find_forgeries() == []
    assert recompute_answer(AnswerVerification(()), parsed, served.model).differences == ()
    return parsed.output
