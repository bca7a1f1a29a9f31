"""The clients of the releases use a network that today's program has made, with today's rules.

`tests/live/test_mixed_releases.py` has that of 0.1.0 on a network that its release has made.
"""

import pytest

from testnet.folder.creation import Wish
from testnet.folder.layout import layout_at, read_plan, read_token
from tests.live.standing_testnet import standing_testnet
from tests.releases.old_program import refusals, share_release

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("old_clients")]


@pytest.fixture(scope="module")
def where(tmp_path_factory):
    folder = tmp_path_factory.mktemp("old-clients") / "net"
    with standing_testnet(folder, Wish(nodes=1, workers=0, has_ray=False, batches=())) as standing:
        yield standing.layout.root, standing.plan.nodes[0].url


@pytest.fixture(scope="module")
def contract(where, tmp_path_factory):
    """The client of 0.12.0 deploys it, and makes a proposal."""
    return share_release("a583132", tmp_path_factory).ask("use_second_schema", *where)


def pay_and_read(program, where, **named):
    paid = program.ask("pay", *where)
    answers = program.ask("read", *where, **paid, **named)
    printed = program.ask("commands", *where, **paid, **named)
    assert answers["transaction"]["transaction"]["body"]["action"]["amount"] == "7"
    assert printed["tx show {payment}"][0]["height"] == answers["transaction"]["height"]
    return answers


def test_the_client_of_4f8ecd7_finds_its_jobs_and_their_progress(where, contract, tmp_path_factory):
    program, layout = share_release("4f8ecd7", tmp_path_factory), layout_at(where[0])
    made = program.ask("use_fifth_schema", *where, token=read_token(layout, read_plan(layout)))
    answers = pay_and_read(program, where, version=5, **made, **contract)
    assert (answers["training.get"]["code"], answers["training.list"]) == ("job_cancelled", [])
    assert "training.progress" in answers.keys() - refusals(answers).keys()


def test_the_client_of_381bba5_orders_and_cancels_trainings(where, contract, tmp_path_factory):
    program, layout = share_release("381bba5", tmp_path_factory), layout_at(where[0])
    made = program.ask("use_fourth_schema", *where, token=read_token(layout, read_plan(layout)))
    answers = pay_and_read(program, where, version=4, **made, **contract)
    assert (answers["training.get"]["code"], answers["training.list"]) == ("job_cancelled", [])
    assert not [name for name in refusals(answers) if name.startswith("contract.")]


def test_the_client_of_a583132_uses_the_chapters_of_schema_2(where, contract, tmp_path_factory):
    program = share_release("a583132", tmp_path_factory)
    answers = pay_and_read(program, where, version=2, **contract)
    assert not [name for name in refusals(answers) if name.startswith("contract.")]
    assert answers["gov.proposal"]["proposal"]["title"] == "Pay"
    assert {"agent.list", "fairness.standards", "learn.budget", "model.list"} <= answers.keys()


def test_the_client_of_023ca4c_pays_follows_and_reads_with_and_without_proofs(where, released):
    answers = pay_and_read(released, where)
    assert len(answers) - len(refusals(answers)) >= 20
