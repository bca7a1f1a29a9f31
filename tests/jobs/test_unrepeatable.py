"""An engine whose results differ from process to process costs an honest worker no bond."""

import pytest

from compute.batch.api import choose_model
from tests.jobs.hand_buyer import HandPart
from tests.jobs.inputs import write_inputs
from tests.jobs.network import job_network
from tests.jobs.test_part_disputes import UNDECIDED, await_line
from tests.toy.fickle_format import FICKLE
from tests.toy.plugins import installed

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    write_inputs(root := tmp_path_factory.mktemp("fickle"))
    (root / "tex.letters").write_text("tex")
    with installed(root / "toys", FICKLE), job_network(root, []) as network:
        yield network


def test_its_audit_convicts_nobody(net, aios, worker):
    job = ("embed", "texts.csv", "--text", "text", "--model", "tex.letters")
    summary = aios("job", "run", *job, "-o", "public.csv", "--yes", "--public")
    assert (summary["parts"], summary["audited_parts"], summary["struck"]) == (1, 0, [])
    await_line(net, "cannot be audited here: result_unrepeatable")
    assert worker.has_bond


@pytest.mark.usefixtures("aios")
def test_its_dispute_convicts_nobody(net, worker):
    part = HandPart(net, worker, choose_model("embed", "tex.letters")).delivered()
    assert part.accuse(0).ending() == UNDECIDED
    await_line(net, "cannot be decided here: result_unrepeatable")
    assert worker.has_bond
