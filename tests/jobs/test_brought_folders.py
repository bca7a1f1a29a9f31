"""Batches with folders that no operator has allowed."""

import shutil

import pytest
from safetensors.numpy import load_file

from compute.batch.api import read_record
from compute.contributor.pool.process import BatchConsent
from p2p_aios.types.pretrained import AllowedBases
from tests.disk import files_with
from tests.jobs.buying import account, check_run, refusal
from tests.jobs.inputs import ACT, CHAT, CLASSIFY, EMBED, RERANK, by_default, write_inputs
from tests.jobs.network import job_network

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    write_inputs(root := tmp_path_factory.mktemp("folders"))
    with job_network(root, [root / "decoder"]) as network:
        yield network


def test_an_accepted_folder_stays_here_while_its_workers_are_gone(net, aios):
    with net.working(batches=BatchConsent(AllowedBases(brought_mib=8))):
        before = account(net)
        assert "no worker takes" in refusal(aios, *CHAT, "-o", "kept.jsonl", "--yes")
        assert account(net).balance == before.balance


@pytest.mark.parametrize(
    ("command", "engine"),
    [
        (EMBED, "embed/folder"),
        (RERANK, "rerank/folder"),
        (ACT, "chat/folder"),
        (CHAT, "chat/transformers"),
    ],
)
@pytest.mark.usefixtures("worker")
def test_a_folder_travels_unless_the_network_accepts_it(net, aios, command, engine):
    before, out = account(net), engine.replace("/", "-") + ".jsonl"
    check_run(net, aios, command, aios(*command, "-o", out, "--yes"), before)
    assert read_record(out).spec.engine.name == engine
    verified = aios("verify", "job", out, "--all")
    assert (verified["unaudited_parts"], verified["repeated"] > 0) == (0, True)


@pytest.mark.usefixtures("worker")
def test_a_confidential_folder_reaches_no_disk_and_is_verified_after_a_move(net, aios):
    before = account(net)
    summary = aios(*by_default(CLASSIFY), "-o", "secret.csv", "--yes")
    check_run(net, aios, CLASSIFY, summary, before)
    secret = load_file("classifier/model.safetensors")["classifier.weight"].tobytes()
    assert not files_with(secret, net.layout.root)
    shutil.move("classifier", "moved")
    assert "--model must name" in refusal(aios, "verify", "job", "secret.csv")
    assert aios("verify", "job", "secret.csv", "--model", "moved", "--all")["repeated"] > 0
