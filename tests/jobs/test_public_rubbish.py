"""A false result that the audit of a public job has missed concerns only its row, or its trial."""

import json
import re
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import openai
import pytest

from compute.answers.skills import canonical
from compute.batch.parts import PartCodec, RowResult
from compute.contributor.trainings.parts import TrainingParts
from p2p_aios.ledger.compute.parts import drawn_rows
from p2p_aios.node.work import part_audits
from p2p_aios.types.job_work import AuditPart
from tests.compute.damage import POISON
from tests.jobs.buying import wait_until
from tests.jobs.inputs import CHAT, TRAIN
from tests.jobs.json_caller import API_KEY, configure
from tests.live import openai_batches as api

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios")]


def audit_of_first_row(part, output, _seed, *others):
    """The audit runs in a child process, where no patch holds. So give it a seed of our choice."""
    seeds = (bytes([number]) * 32 for number in range(256))
    seed = next(it for it in seeds if drawn_rows(it, part.rows) == (0,))
    return AuditPart(part, output, seed, *others)


@contextmanager
def ending_with(worker, value):
    """Let it give this for the last row of each part. The validator draws only the first."""
    honest = worker.agent.pool.answer

    def answer(part, inputs, key=None):
        codec = PartCodec(part)
        *results, _ = codec.decode_results(honest(part, inputs, key))
        return codec.encode_results([*results, RowResult(value)])

    with (
        patch.object(worker.agent.pool, "answer", answer),
        patch.object(part_audits, "AuditPart", audit_of_first_row),
    ):
        yield


def codes_of(lines):
    return [line["error"] and line["error"]["code"] for line in lines]


def test_the_command_writes_the_other_rows_and_verify_names_the_false_one(aios, worker):
    with ending_with(worker, POISON):
        summary = aios(*CHAT, "-o", "out.jsonl", "--part-rows", "3", "--yes")
    lines = [*map(json.loads, Path("out.jsonl").read_text().splitlines())]
    assert (codes_of(lines)[:3], summary["bad_rows"]) == ([None, None, "result_malformed"], 2)
    status, *told = aios.run("verify", "job", "out.jsonl")
    assert status == 1
    assert re.search(r"row 3 .*the worker's result is wrong", "".join(told))


def test_the_batch_api_puts_it_into_the_error_file(net, worker):
    with net.rpc_down():
        configure(net.layout, "jobs", api_keys=[API_KEY])
    client = openai.OpenAI(base_url=f"{net.plan.nodes[0].url}/v1", api_key=API_KEY["key"])
    with client, ending_with(worker, POISON):
        file = api.upload(client, b"".join(api.chat(name, max_tokens=1) for name in "abcd"))
        id = api.order(client, file, api.CHAT, extra_body={"confidential": False})
        wait_until(lambda: api.has_ended(client, id))
        batch = api.retrieve(client, id)
        errors = api.lines_of(client, batch.error_file_id)
    assert (batch.status, codes_of([errors["d"]])) == ("completed", ["result_malformed"])


def test_a_row_that_is_too_long_for_a_page_leaves_the_others_readable(node, worker):
    """In the output, each of its characters takes six bytes."""
    counts = {"input_tokens": 1, "output_tokens": 1}
    long = canonical({"text": "\x7f" * (3 << 20), "finish_reason": "stop", **counts})
    rows = [{"messages": [{"role": "user", "content": it}], "max_tokens": 1} for it in "abcd"]
    with ending_with(worker, long):
        job = node.end(node.start(task="chat", model="decoder", rows=rows, confidential=False))
    assert (job["state"], codes_of(job["rows"])) == ("done", [*[None] * 3, "answer_too_large"])


@pytest.mark.usefixtures("worker")
def test_a_trial_whose_workers_agree_on_rubbish_fails_alone(net, aios, monkeypatch):
    calculate, trainings = TrainingParts.calculate, []

    async def fake_the_first_trial(parts, part, fetch):
        trainings.append(part.training)
        if part.training == trainings[0]:
            parts.store.put_outcome(part, b"rubbish", True)
        return await calculate(parts, part, fetch)

    monkeypatch.setattr(TrainingParts, "calculate", fake_the_first_trial)
    monkeypatch.setattr("p2p_aios.ledger.compute.trainings.verdicts.AUDITED_ONE_OF", 1 << 60)
    with net.working():
        options = "--model", "mlp", "--epochs", "2", "--search", "2"
        status, out, errors = aios.run("--json", *TRAIN, *options, "-o", "searched", "--yes")
    assert status == 0, errors
    assert json.loads(out.splitlines()[-1])["failed_trials"] == 1
    aios("verify", "model", "searched")
