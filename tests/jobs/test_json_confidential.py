"""Confidential jobs that a node pays, also for programs that know nothing of them."""

from pathlib import Path

import openai
import pytest

from compute.batch.api import read_key
from compute.service.confidential import OPERATOR_READS, STILL_SHARED
from p2p_aios.types.node_jobs import JOB_FILES, OUTPUT
from tests.compute.export.training import TEST
from tests.disk import files_with
from tests.jobs.buying import ask, wait_until
from tests.jobs.json_caller import API_KEY, EMBEDDING, configure
from tests.live import openai_batches as api

pytestmark = pytest.mark.slow


def download(node, id):
    """Fetch the files of a job. Returns the arguments that verify them."""
    (folder := Path(f"job-{id}")).mkdir()
    for name in JOB_FILES:
        (folder / name).write_bytes(node.http.get(f"/job/{id}/{name}").raise_for_status().content)
    return f"{folder}/{OUTPUT}", "--input", f"{folder}/input"


def test_without_its_workers_it_fails_and_says_what_to_do(node):
    before = node.wallet().next_nonce
    job = node.end(node.start(rows=["a"]))
    assert (job["error"]["code"], job["confidential"]) == ("no_worker", True)
    assert "or calculate with `aios job run --local`" in job["error"]["message"]
    assert node.wallet().next_nonce == before


@pytest.mark.usefixtures("worker")
def test_no_row_stays_outside_the_folder_of_the_jobs(node, net):
    content, jobs = b"text\na very private row\n", net.layout.node("node-0") / "data/jobs"
    file = node.upload(content)
    first, second = (node.end(node.start(file=file)) for _ in range(2))
    assert first["rows"] == second["rows"] != []
    assert (first["quote"]["confidential"], first["quote"]["readers"][0]) == (True, OPERATOR_READS)
    assert STILL_SHARED not in first["notes"]
    assert "verdict" not in str(first["notes"])
    assert not node.call("blob.has", cid=file)
    assert node.http.get(f"/job/{first['id']}/{OUTPUT}.job.key").status_code == 404
    assert all(jobs in path.parents for path in files_with(b"very private", net.layout.root))
    one, other = (
        ask(net, lambda client, job=job: client.job(bytes.fromhex(job["batch"]))).specification
        for job in (first, second)
    )
    assert one.inputs != other.inputs


@pytest.mark.usefixtures("worker")
def test_a_blob_that_the_chain_needs_stays(node):
    public = node.end(node.start(rows=["a"], confidential=False))
    file = node.call("job.get", id=public["batch"])["specification"]["inputs"][0]
    assert STILL_SHARED in node.end(node.start(file=file))["notes"]
    assert node.call("blob.has", cid=file)


@pytest.mark.usefixtures("table_model")
def test_the_three_files_verify(node, net, aios, worker):
    aios("model", "import", "model", "--name", "table")
    ids = [
        node.start(rows=["a", "b"]),
        node.start(task="chat", model="decoder", rows=["a", None]),
        node.start(task="predict", model="table", rows=TEST.to_pylist()[:3]),
        node.start(file=node.upload(api.request("a", input="a"))),
        node.start(rows=["changed", "later"]),
    ]
    assert [node.end(id)["error"] for id in ids] == [None] * len(ids)
    *right, changed = (download(node, id) for id in ids)
    right += [right[0][:1], ids[:1]]
    for words in right:
        found = aios("verify", "job", *words)
        assert (found["verified"], found["is_confidential"], found["is_local"]) == (
            True,
            True,
            False,
        )
        assert found["workers"] == [worker.name]
    key = read_key(net.layout.node("node-0") / "data/jobs" / ids[0] / OUTPUT)
    assert key.secret.hex() not in Path(f"{right[0][0]}.job.json").read_text()
    assert "other rows" in str(aios.run("verify", "job", right[0][0], *changed[1:]))
    Path(changed[0]).write_bytes(Path(right[0][0]).read_bytes())
    assert aios.run("verify", "job", *changed)[0] == 1


def test_the_choice_outlasts_a_change_of_the_setting(node, net, aios, worker):
    def restart_with(default):
        with net.rpc_down():
            configure(net.layout, "jobs", confidential=default)

    with worker.paused():
        hidden = node.start(rows=["a"], request_id="hidden")
        restart_with(False)
        assert node.start(rows=["a"], request_id="hidden") == hidden
        public = node.start(rows=["a"], request_id="public")
        restart_with(True)
    assert node.start(rows=["a"], request_id="public") == public
    again = EMBEDDING | {"rows": ["a"], "request_id": "public", "confidential": True}
    assert node.call("job.run", **again) == "request_id_reused"
    for id, expected in ((hidden, True), (public, False)):
        assert node.end(id)["confidential"] == expected
        assert aios("verify", "job", id)["is_confidential"] == expected


def test_the_batch_api_takes_the_same_choices(net, aios, worker):
    with net.rpc_down():
        configure(net.layout, "jobs", api_keys=[API_KEY])
    client = openai.OpenAI(base_url=f"{net.plan.nodes[0].url}/v1", api_key=API_KEY["key"])
    with client, net.working() as other:
        file = api.upload(client, api.request("a", input="a"))
        with pytest.raises(openai.BadRequestError, match="confidential"):
            api.order(client, file, extra_body={"confidential": "yes"})
        twice = {"workers": sorted([worker.name, other.name]), "twice": True}
        ids = [api.order(client, file, extra_body={"confidential": it}) for it in (False, twice)]
        ids.append(api.order(client, file))
        assert api.order(client, file, extra_body={"confidential": None}) == ids[2] != ids[1]
        wait_until(lambda: all(api.has_ended(client, id) for id in ids))
        told = [api.retrieve(client, id).aios for id in ids]
    assert [batch["confidential"] for batch in told] == [False, True, True]
    found = aios("verify", "job", told[1]["job"])
    assert (found["workers"], found["compared_rows"]) == (twice["workers"], 1)
