"""A job is confidential unless its buyer says otherwise, or it has begun in public."""

import json
import re
from pathlib import Path
from unittest.mock import patch

import pytest
import tomlkit

from compute.batch.api import read_record
from compute.contributor import registration
from compute.sdk.batches import BatchTerms
from compute.sdk.buying.confidential.batch import ConfidentialBatch
from compute.sdk.buying.confidential.terms import PROGRAM_BYTES
from p2p_aios import jobs
from p2p_aios.errors import Invalid, Unavailable
from tests.disk import files_with
from tests.jobs.buying import account, interrupted, refusal
from tests.jobs.confidential import Purchase
from tests.jobs.inputs import EMBED, TRAIN, by_default
from tests.jobs.test_job_commands import predicting

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "table_model")]
EFFORT = r"own check takes about \d+ s of one core, and [\d,]+ MiB of memory"


@pytest.fixture(scope="module")
def workers(net, worker):
    with net.working() as second:
        yield worker, second


def train(aios, *words):
    status, out, errors = aios.run("--json", *words, "--model", "linear", "--yes")
    assert status == 0, errors
    return json.loads(out.splitlines()[-1])


def test_workers_of_only_public_parts_are_refused_and_get_nothing(net, aios):
    async def no_contact(*_):
        return None

    line = (*predicting("unoffered", 5), "--yes")
    with patch.object(registration, "_find_contact", no_contact), net.working():
        before = account(net)
        assert re.search(r"no_worker.*give --public", refusal(aios, *by_default(line)), re.S)
        with pytest.raises(Invalid, match=r"no_worker.*give `confidential=False`"):
            jobs.predict("unoffered.csv", model="model", max_cost=50)
        assert account(net).nonce == before.nonce
        assert aios(*line)["audited_parts"] == 1


@pytest.mark.usefixtures("workers")
def test_no_row_reaches_the_disk_of_a_node(net, aios):
    def is_stored(text):
        roots = (net.layout.root, net.parts.chain.blobs.root)
        return any(files_with(text.encode(), root) for root in roots)

    def embed(text, *flags):
        Path("row.csv").write_text(f"text\n{text}\n")
        aios(*EMBED[:3], "row.csv", "--model=encoder", "-o", "row.jsonl", "--overwrite", *flags)

    embed("the row that is published", "--public", "--yes")
    assert is_stored("the row that is published")
    embed("the next row of that output", "--yes")
    jobs.embed(["a row of a Python program"], model="encoder", max_cost=50)
    assert not is_stored("the next row of that output")
    assert not is_stored("a row of a Python program")
    assert Purchase(net, "trio.csv").finish(BatchTerms()).key_file


@pytest.mark.usefixtures("workers")
def test_python_pays_once_for_the_same_rows_in_another_order(net):
    first, before = jobs.embed(["one", "two"], model="encoder", max_cost=50), account(net)
    assert jobs.embed(["two", "one"], model="encoder", max_cost=50) == first.take([1, 0])
    assert account(net).nonce == before.nonce


@pytest.mark.usefixtures("workers")
def test_an_open_and_a_finished_public_batch_go_on_and_are_paid_once(net, aios):
    before, line = account(net), (*predicting("begun", 30), "--yes")
    with interrupted(lambda part: part.signed):
        refusal(aios, *line)
    assert "finish it with --public" in refusal(aios, *by_default(line), "--confidential")
    status, _, told = aios.run(*by_default(line))
    assert (status, "goes on in public" in told) == (0, True)
    assert aios(*by_default(line))["key_file"] is None
    Path("begun.jsonl").unlink()
    aios(*by_default(line))
    assert not read_record("begun.jsonl").is_confidential
    assert account(net).nonce == before.nonce + 3


@pytest.mark.usefixtures("workers")
def test_a_cancelled_public_batch_publishes_no_more_rows_without_a_choice(net, aios):
    line = (*predicting("regretted", 25), "--yes")
    with interrupted(lambda part: part.is_fetched):
        refusal(aios, *line)
    aios("job", "cancel", "regretted.jsonl")
    before = account(net)
    told = " ".join(refusal(aios, *by_default(line)).split())
    assert re.search(r"confidentiality_differs.*--public.*--confidential", told)
    assert account(net).nonce == before.nonce
    assert aios(*by_default(line), "--confidential")["key_file"]


@pytest.mark.usefixtures("workers")
def test_only_the_same_training_stays_public(net, aios):
    with interrupted(lambda part: part.signed):
        refusal(aios, *TRAIN, "--model", "linear", "-o", "begun", "--yes")
    first, before = train(aios, *by_default(TRAIN), "-o", "begun"), account(net)
    elsewhere = train(aios, *by_default(TRAIN), "-o", "without-journal")
    assert (first["is_confidential"], elsewhere["trainings"]) == (False, first["trainings"])
    assert account(net).nonce == before.nonce
    Path("fewer.csv").write_text("\n".join(Path("houses.csv").read_text().splitlines()[:-1]))
    fewer = (*TRAIN[:3], "fewer.csv", *by_default(TRAIN[4:]), "-o", "begun", "--overwrite")
    assert train(aios, *fewer)["is_confidential"]
    assert aios("verify", "model", "begun", "--retrain", "fewer.csv")["verified"]


@pytest.mark.usefixtures("workers")
def test_a_dataset_needs_the_choice(net, aios):
    before, line = account(net), (*by_default(TRAIN), "--dataset", "ab" * 32, "-o", "linked")
    told = " ".join(refusal(aios, *line, "--yes").split())
    assert re.search(r"confidential_unsupported.*give --public", told)
    assert "unknown_dataset" in refusal(aios, *line, "--yes", "--public")
    assert account(net).nonce == before.nonce


@pytest.mark.usefixtures("workers")
def test_a_machine_that_cannot_check_pays_nothing(net, aios):
    before, lack = account(net), Unavailable("memory_exhausted", "the model needs more")
    with patch.object(ConfidentialBatch, "prepare_check", side_effect=lack):
        told = refusal(aios, *by_default(predicting("unchecked", 7)), "--yes")
    assert re.search(r"memory_exhausted.*give --public", " ".join(told.split()))
    assert account(net).nonce == before.nonce


@pytest.mark.usefixtures("workers")
def test_each_quote_tells_the_time_and_the_memory_of_the_check(aios, node):
    for command in (*EMBED, "-o", "quoted.jsonl"), (*TRAIN, "--seed", "9", "-o", "quoted"):
        line = (*by_default(command), "--quote")
        assert re.search(EFFORT, aios.run(*line)[1])
        whole, none = (aios(*line, "--check", share)["check"] for share in "10")
        assert whole["work_s"] > none["work_s"] == 0
        assert whole["memory_bytes"] > PROGRAM_BYTES
        assert aios(*command, "--quote")["check"] is None
    assert jobs.embed(["a"], model="encoder", quote=True).check.work_s > 0
    with pytest.raises(Invalid, match=f"batch_unconfirmed.*{EFFORT}"):
        jobs.train("houses.csv", label="price", seed=9)
    asked = {"task": "embed", "model": "encoder", "rows": ["a"]}
    while not (quoted := node.call("job.quote", **asked))["quote"]:
        pass
    assert re.search(EFFORT, " ".join(quoted["notes"]))


@pytest.mark.usefixtures("workers")
def test_a_node_needs_no_line_in_its_file(net, node):
    config = tomlkit.parse((net.layout.node("node-0") / "config.toml").read_text())
    assert "confidential" not in config["jobs"]
    rows = [{"x": n % 17, "y": "ab"[n % 17 > 8]} for n in range(200)]
    training = {"task": "train", "model": "", "rows": rows, "options": {"label": "y"}}
    for asked in {"rows": ["a"]}, training:
        job = node.end(node.start(**asked))
        assert (job["state"], job["confidential"]) == ("done", True)
