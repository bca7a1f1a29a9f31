"""No slip of a buyer gives a confidential batch more readers than it was told of."""

from unittest.mock import patch

import pytest

from compute.batch.api import choose_model
from compute.batch.parts import RowResult
from compute.sdk.batches import BatchTerms, Confidentiality
from compute.sdk.buying.confidential.checking import check_copies
from p2p_aios.crypto.keys import parse_address
from p2p_aios.errors import Invalid
from p2p_aios.types.confidential import DisputePart
from p2p_aios.units import ZERO_HASH
from tests.jobs.buying import alice
from tests.jobs.confidential import Purchase, killed, terms_for
from tests.jobs.json_caller import EMBEDDING, configure, message

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker", "table_model")]


def test_an_iterator_of_workers_never_means_anybody(worker):
    named = map(parse_address, [worker.name])
    assert Confidentiality(named).workers == (worker.key.address,)
    with pytest.raises(Invalid, match="arguments_malformed"):
        Confidentiality(named)


@pytest.mark.parametrize("choices", [{"workers": []}, {"workers": ""}, {"may_dispute": "false"}])
def test_a_doubtful_choice_is_refused(choices):
    with pytest.raises(Invalid, match="arguments_malformed"):
        Confidentiality(**choices)


@pytest.mark.parametrize("choice", [{}, True])
def test_the_forms_of_json_are_refused_as_terms(net, choice):
    with pytest.raises(Invalid, match=r"arguments_malformed.*Confidentiality"):
        Purchase(net, "form.csv").quote(BatchTerms(confidential=choice))


def test_a_run_keeps_to_the_secrecy_of_its_quote(net, worker):
    async def forget_terms(batch, client):
        await batch.quote(client, alice(net).address, terms_for(worker))
        for terms in (), (terms_for(),):
            with pytest.raises(Invalid, match=f"confidentiality_differs.*{worker.name}"):
                await batch.run(client, alice(net), *terms)
        await batch.quote(client, alice(net).address)
        with pytest.raises(Invalid, match=r"confidentiality_differs.*a confidential job"):
            await batch.run(client, alice(net), public)
        await batch.quote(client, alice(net).address, public)
        return await batch.run(client, alice(net), public)

    public = BatchTerms(confidential=False)
    assert Purchase(net, "forgotten.csv").call(forget_terms).key_file is None


def test_no_dispute_holds_back_an_accusation_that_has_not_left(net, worker):
    purchase = Purchase(net, "held.csv")
    with net.working() as liar, liar.lying():
        with killed(DisputePart, is_sent=False):
            purchase.run(terms_for(liar, part_rows=120))
        purchase.finish(terms_for(worker, may_dispute=False))
        assert liar.has_bond


def test_the_quote_names_all_that_a_dispute_shows_and_a_node_decides(net, worker):
    anybody, named = (
        Purchase(net, "told.csv").quote(it) for it in (terms_for(), terms_for(worker))
    )
    assert "lengths of the part's other rows and results" in named.readers[1]
    assert "true workers" in anybody.readers[0]
    assert "true workers" not in named.readers[0]


def test_a_defect_in_the_buyers_check_logs_no_row(caplog):
    task, rows = choose_model("embed", "encoder"), [b"a private row"]
    with (
        patch.object(type(task), "answer", lambda _, rows: [*map(float, rows)]),
        pytest.raises(Invalid, match="engine_broken"),
    ):
        check_copies(task, rows, {ZERO_HASH: [RowResult()]}, 1)
    assert "has a defect" in caplog.text
    assert "private row" not in caplog.text


@pytest.mark.parametrize("path", ["/", "/?schema=4"])
def test_no_schema_or_misspelling_drops_the_choice(node, net, path):
    def order(**choice):
        asked = message("job.run", **EMBEDDING, rows=["a"], **choice)
        return node.http.post(path, json=asked).json()

    with net.rpc_down():
        configure(net.layout, "jobs", confidential=False)
    assert "error" in order(confidental=True)
    assert "error" in order(options={"confidential": True})
    assert "error" in order(confidential={"worker": []})
    assert node.end(order(confidential=True)["result"]["id"])["confidential"]
