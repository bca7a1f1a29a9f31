from dataclasses import replace

import numpy as np
import pytest

from compute.hub import following
from compute.hub.following import open_served_base, open_served_folder
from compute.planning.steps import plan_task
from compute.planning.wishes import TaskWishes
from p2p_aios.types.model import count_parameters
from tests.compute.export.training import export
from tests.compute.features.shopping import purchases
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.compute.pretrained.tuning import chats, model_of, plan, texts
from tests.hub.chain import open_chain
from tests.hub.eager import write_eager_model
from tests.hub.serving import agents_of, hub_in_thread, served_like


@pytest.fixture(scope="session")
def folder(tmp_path_factory):
    """Of a model that a chain has trained on customers."""
    path = tmp_path_factory.mktemp("hub") / "plans"
    export(path)
    return path


@pytest.fixture(scope="session")
def models(folder):
    plans, bought = open_served_folder(folder), purchases(200)
    encoder = write_pretrained(folder.with_name("encoder"), BERT)
    decoder = write_pretrained(folder.with_name("decoder"))
    shop = plan_task(bought, bought, "item", [bought.num_rows], TaskWishes(per="user"))
    size = count_parameters(shop.task.model)
    others = {
        "intents": model_of(plan(encoder, texts())),
        "assistant": model_of(plan(decoder, chats())),
        "shop": model_of(shop, np.random.default_rng(0).integers(-(1 << 23), 1 << 23, size, "i4")),
    }
    others["shop"] = replace(others["shop"], family=replace(others["shop"].family, documents=()))
    return {"plans": plans} | {name: served_like(plans, own) for name, own in others.items()}


@pytest.fixture(scope="module")
def url(models):
    with hub_in_thread(agents_of(models)) as url:
        yield url


@pytest.fixture(scope="session")
def eager(tmp_path_factory):
    return open_served_base(str(write_eager_model(tmp_path_factory.mktemp("eager"))))


@pytest.fixture(scope="module")
def eager_url(models, eager):
    agents = agents_of(models | {"eager": eager}, "eager", "assistant", "plans")
    with hub_in_thread(agents) as url:
        yield url


@pytest.fixture
async def chain(monkeypatch):
    monkeypatch.setattr(following, "POLL_S", 0.02)
    async with open_chain() as chain:
        yield chain
