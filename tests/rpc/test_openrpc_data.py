"""The answers about files, datasets and their trainings, against their schemas."""

from dataclasses import replace

from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.rpc.methods import METHODS
from p2p_aios.types.cardchecks import SEALED_SALT_BYTES, OrderCheck
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.grants import WRAPPED_BYTES, Grant, GrantFile
from p2p_aios.units import AIOS
from tests.compute.export.bought import pass_training, register_trainers
from tests.ledger.compute.test_training_lineage import publishing
from tests.ledger.compute.trainings import ORDER
from tests.ledger.datasets.test_datasets import record
from tests.rpc.serving import serving
from tests.rpc.test_openrpc import FILE, ROOM, check
from tests.rpc.world import (
    ALICE,
    BOB,
)


async def test_answers_about_files_and_data_satisfy_their_schemas() -> None:
    async with serving() as served:
        await served.backend.act((ALICE, ROOM))
        (deal,) = await served.backend.act((ALICE, FILE))
        grant = Grant(BOB.public_key, bytes(WRAPPED_BYTES))
        await served.backend.act((ALICE, GrantFile(deal, (grant,))))
        (registered,) = await served.backend.act((ALICE, record("data")))
        receipt = (await served.call("tx.get", [registered.hex()]))["result"]["receipt"]
        dataset = {"id": receipt["events"][0]["dataset"]}
        id = bytes.fromhex(dataset["id"])
        await served.backend.act((ALICE, OrderCheck(id, deal, bytes(SEALED_SALT_BYTES), AIOS)))
        await register_trainers(served.backend)
        use = DataUse((id,), Purpose.RESEARCH)
        trained = await pass_training(served.backend, ORDER.work, [FILE.map], use)
        await served.backend.act((ALICE, publishing(trained)))
        await served.backend.act((ALICE, replace(ORDER, attempt=1)))
        file = {"owner": format_address(ALICE.address), "file": format_cid(FILE.map)}
        questions = {
            "storage.providers": {},
            "storage.provider": {"address": format_address(ALICE.address)},
            "storage.holdings": {"provider": format_address(ALICE.address)},
            "storage.deal": {"id": deal.hex()},
            "storage.deals": {"owner": format_address(ALICE.address)},
            "storage.recent": {},
            "storage.searching": {"limit": 1},
            "storage.file": file,
            "storage.grants": file,
            "storage.drawn": {"work": deal.hex()},
            "data.get": dataset,
            "data.list": {},
            "data.lineage": dataset,
            "data.trainings": dataset,
            "data.check": dataset,
            "data.checkers": dataset,
            "training.list": {},
            **{
                f"training.{name}": {"id": trained.hex()}
                for name in ("get", "progress", "parts", "model")
            },
        }
        for name, asked in questions.items():
            answer = (await served.call(name, asked))["result"]
            assert answer or "training" not in name
            check(name, asked, answer)
        groups = ("storage.", "data.", "training.")
        assert {*questions} == {name for name in METHODS if name.startswith(groups)}
