"""Batches of chats beside release 0.13.1, whose grammars are narrower."""

import json
from dataclasses import replace

import pytest

from compute.batch.api import choose_model, read_record
from compute.sdk.batches import open_batch
from compute.verify.batch import verify_job
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.ledger.state import State
from p2p_aios.types.batches import BatchTask
from tests.compute.batch.local_runs import ACTING, chat_line, run_file, write_chats
from tests.compute.pretrained.tiny import LLAMA, write_pretrained
from tests.compute.pretrained.tuning import chat
from tests.hub.schema_cases import SCHEMAS
from tests.ledger.compute.test_batch_parts import CHAT, part_order
from tests.ledger.world import World
from tests.releases.old_program import share_release
from tests.releases.test_exact_pass import editions

pytestmark = pytest.mark.xdist_group("exact pass")

REFUSAL = {"role": "assistant", "content": [{"type": "refusal", "refusal": "No."}]}
RELEASE = """
import os, sys
from compute.sdk.batches import open_batch
from p2p_aios.types.batches import BatchTask

os.chdir(sys.argv[1])
with open_batch(BatchTask.CHAT, "chats.jsonl", "decoder", "old.jsonl") as batch:
    batch.run_here()
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("grammars")
    write_pretrained(folder / "decoder", LLAMA | {"max_position_embeddings": 2048})
    forms = ({"type": "json_schema", "schema": schema} for schema in SCHEMAS)
    lines = (chat_line(str(n), response_format=own, max_tokens=24) for n, own in enumerate(forms))
    refusal = chat_line("refusal", messages=[*chat("a"), REFUSAL, *chat("b")])
    write_chats(folder / "chats.jsonl", *ACTING.values(), *lines, refusal)
    share_release("381bba5", tmp_path_factory).run("-c", RELEASE, folder)
    return folder


def bodies_in(path):
    lines = map(json.loads, path.read_text().splitlines())
    return {line["custom_id"]: line["response"]["body"] for line in lines if line["response"]}


async def test_an_output_of_the_release_is_verified_with_its_refusals(folder):
    checked = await verify_job(None, folder / "old.jsonl")
    assert (checked.differences, checked.repeated, checked.bad_rows) == ((), 44, 2)


def test_workers_answer_as_the_release_does_and_the_output_says_what_that_costs(folder):
    chosen = choose_model("chat", folder / "decoder")
    bought = replace(chosen, version=3)
    notes = run_file(folder / "chats.jsonl", folder / "bought.jsonl", bought)[2]
    bodies = bodies_in(folder / "bought.jsonl")
    remarks = {name: body.pop("schema_narrowed", "") for name, body in bodies.items()}
    assert bodies.pop("refusal")
    assert bodies == bodies_in(folder / "old.jsonl")
    assert any("in the schema's order" in remark for remark in remarks.values())
    assert remarks["forced"] == ""
    assert "rows with a narrowed schema" in notes[-1]


@pytest.mark.parametrize("compute", [4, 5])
def test_no_part_of_the_released_form_has_the_wider_grammars(compute):
    state = State(World(chapters=editions(compute=compute)).state)
    with pytest.raises(Invalid, match="no batches with version 4"):
        check_part(state, part_order(replace(CHAT, answers=4)))


async def test_a_new_output_is_verified_with_its_remarks(folder):
    out = folder / "local.jsonl"
    with open_batch(BatchTask.CHAT, folder / "chats.jsonl", folder / "decoder", out) as batch:
        batch.run_here()
    assert read_record(out).spec.engine.task_version == 4
    assert any("schema_narrowed" in body for body in bodies_in(out).values())
    checked = await verify_job(None, out)
    assert (checked.differences, checked.bad_rows) == ((), 1)
