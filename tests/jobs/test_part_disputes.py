"""A real worker and a real validator meet each cheat with confidential parts."""

import json
import re
from dataclasses import replace

import pytest

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.contributor.log.listing import read_entries
from compute.contributor.standalone import unpaid_parts
from compute.contributor.standalone.sending import TransactionSender
from compute.verify.batch_audit import check_accusation
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.confidential import orders
from p2p_aios.ledger.compute.confidential.records import contact_of
from p2p_aios.ledger.compute.presence import absence_of
from p2p_aios.ledger.state import State
from p2p_aios.node.work import hand_backs, part_disputes
from p2p_aios.node.work.calculator import Calculator
from p2p_aios.sdk import transit
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.compute import RetireWorker
from p2p_aios.types.confidential import CheckStage, PayParts
from tests.compute.export.training import TEST
from tests.disk import read_files
from tests.jobs.buying import wait_until
from tests.jobs.hand_buyer import ROWS, HandPart
from tests.jobs.orders import PAYMENT

PAID, UNDECIDED = ("SETTLED", None), ("SETTLED", "not_audited")


@pytest.fixture(autouse=True)
def impatient(monkeypatch, caplog):
    caplog.set_level("INFO", "compute.contributor")
    monkeypatch.setattr(hand_backs, "PATIENCE_S", 0.1)
    monkeypatch.setattr(transit, "MEETING_S", 0.1)
    monkeypatch.setattr(unpaid_parts, "SHOW_S", 0)


@pytest.fixture
def honest(net, worker):
    """A worker that the test must not harm."""
    bond = worker.record.bond
    yield worker
    assert worker.record.bond == bond
    assert net.read(lambda state: absence_of(State(state), worker.key.address)) is None


def await_line(net, pattern):
    wait_until(lambda: re.search(pattern, net.layout.log("network").read_text()))


def check_declined(part, reason, line):
    assert part.declined_for() == reason
    await_line(part.net, f"{part.id.hex()[:16]}: handed back, because .*{line}")


def node_of(net, worker):
    return net.read(lambda state: contact_of(State(state), worker.key.address)).node


def test_an_output_is_kept_and_counted_until_it_is_paid(net, honest, aios):
    def status(*options):
        return aios.run("worker", "status", "--folder", str(honest.agent.folder), *options)[1]

    part = HandPart(net, honest).delivered()
    assert part.results() == list(answer_rows(part.task.spec, (), ROWS, None))
    assert honest.agent.outputs.cids()[part.id] == part.job.receipt.output
    assert [it.what for it in read_entries(honest.agent.log, part.id.hex())] == ["result of a job"]
    assert "not paid yet 0.1 AIOS for 1 confidential part" in " ".join(status().split())
    before = json.loads(status("--json"))
    net.act(part.buyer, PayParts((part.id,)))
    wait_until(lambda: part.id not in honest.agent.outputs.cids())
    after = json.loads(status("--json"))
    assert (after["unpaid_parts"], after["unpaid"]) == (0, "0")
    assert int(after["balance"]) - int(before["balance"]) == int(before["unpaid"]) == PAYMENT


@pytest.mark.usefixtures("table_model")
def test_a_false_accusation_costs_nothing_and_leaves_no_plain_byte(net, honest):
    task = choose_model("predict", str(net.layout.root.parent / "model"))
    row = json.dumps(TEST.to_pylist()[0] | {"note": "canary"}, default=str).encode()
    part = HandPart(net, honest, task, [row, b"canary"]).delivered()
    good, bad = part.results()
    assert (good.error, bad.error) == ("", "question_malformed")
    assert part.accuse(0).ending() == PAID
    keys = [part.cipher.key.secret, part.cipher.key.outer.secret, *task.spec.blobs]
    secrets = [b"canary", good.value, *task.blobs, *keys, *(it.hex().encode() for it in keys)]
    for path, content in read_files(net.layout.root).items():
        assert not any(secret in content for secret in secrets), path


def test_rubbish_goes_back(net, honest):
    part = HandPart(net, honest)
    part.inputs[0] = part.inputs[0][:-1]
    check_declined(part.order(), "CANNOT_RUN", "its rows are damaged")


def test_an_unfit_model_goes_back_without_details(net, honest):
    spec = replace(HandPart(net, honest).task.spec, settings=b"canary")
    check_declined(HandPart(net, honest, spec=spec).order(), "CANNOT_RUN", "are left out")


def test_a_useless_key_goes_back_before_any_fetch(net, honest):
    part = HandPart(net, honest)
    part.part = replace(part.part, envelope=replace(part.part.envelope, secret=bytes(81)))
    check_declined(part.order(is_uploaded=False), "CANNOT_RUN", "its key is damaged")


def test_a_copied_order_does_not_open(net, honest):
    stolen, changed = HandPart(net, honest), HandPart(net, honest)
    stolen.buyer = load_keystore(net.layout.wallet("treasury"), None)
    other = choose_model("predict", str(net.layout.root.parent / "classifier"))
    changed.part = replace(changed.part, spec=replace(other.spec, settings=b""))
    for part in (stolen, changed):
        check_declined(part.order(), "CANNOT_RUN", "another key")


def test_less_than_the_fee_goes_back(net, honest):
    check_declined(HandPart(net, honest).order(PAYMENT // 1000), "PRICE_TOO_LOW", "pays less")


def test_missing_rows_differ_from_a_missing_node(net, honest):
    empty, far = HandPart(net, honest), HandPart(net, honest, node="/p2p/elsewhere")
    check_declined(empty.order(is_uploaded=False), "INPUTS_MISSING", "no node has")
    check_declined(far.order(is_uploaded=False), "NODE_UNREACHABLE", "cannot reach each other")


@pytest.mark.parametrize("hidden", ["key", "outer key", "row key", "rows"])
def test_a_buyer_who_hides_something_in_a_dispute_pays(net, honest, monkeypatch, hidden):
    monkeypatch.setattr(part_disputes, "PATIENCE_S", 0)
    part = HandPart(net, honest).delivered()
    if hidden == "rows":
        part.lose(cid_of(part.inputs[0]))
    shown = {
        "key": bytes(145),
        "outer key": PartKey(bytes(32)).disclose(part.id, 0, part.solo.key.public_key),
        "row key": part.disclosure(1),
        "rows": part.disclosure(0),
    }
    assert part.accuse(0, keys=(shown[hidden],)).ending() == UNDECIDED


def test_an_accusation_never_ends_as_withheld(net, honest):
    with honest.withholding(0):
        assert HandPart(net, honest).delivered().accuse(0).ending() == UNDECIDED


def test_a_buyer_who_vanishes_pays(net, honest, monkeypatch):
    monkeypatch.setattr(orders, "CHECK_BLOCKS", 2)
    assert HandPart(net, honest).delivered().ending() == ("SETTLED", "not_checked")


def test_a_lost_output_is_shown_again_after_a_restart_and_after_retiring(net):
    with net.working() as worker:
        part = HandPart(net, worker).delivered()
        worker.stop()
        await_line(net, "parts that are not paid yet: 1")
        part.lose(part.job.receipt.output)
        worker.start()
        part.demand()
        wait_until(lambda: part.stage is not CheckStage.DEMANDED)
        assert part.stage is CheckStage.SERVED
        net.act(worker.key, RetireWorker())
        part.lose(part.job.receipt.output)
        assert part.accuse(1).ending() == PAID


def test_a_stored_output_is_not_calculated_again(net, honest, monkeypatch):
    async def fail(*_):
        raise Unavailable("node_unreachable", "it restarts")

    with monkeypatch.context() as patch:
        patch.setattr(TransactionSender, "send_signed", fail)
        part = HandPart(net, honest).order()
        wait_until(lambda: part.id in honest.agent.outputs.cids())
        with honest.returning_rubbish():
            patch.undo()
            wait_until(lambda: part.job.receipt)
    assert part.accuse(0).ending() == PAID


def test_the_contact_follows_the_node(net, honest, monkeypatch):
    part = HandPart(net, honest).delivered()
    with monkeypatch.context() as patch:
        patch.setattr(part.solo.transit._links, "_address", "/p2p/moved")
        wait_until(lambda: node_of(net, honest) == "/p2p/moved")
    wait_until(lambda: node_of(net, honest) == part.node)
    net.act(part.buyer, PayParts((part.id,)))


@pytest.mark.parametrize("trouble", ["cut off", "full"])
def test_a_validator_in_trouble_blames_no_worker(net, honest, monkeypatch, trouble):
    async def fail(*_):
        tries.append(1)
        raise Unavailable("storage_failed", "the disk is full")

    solo, tries = net.parts.chain, []
    with honest.withholding(0), monkeypatch.context() as patch:
        part = HandPart(net, honest).delivered()
        if trouble == "full":
            patch.setattr(solo.transit, "_pull", fail)
        else:
            patch.setattr(solo.blob_service, "can_tell_absence", lambda: tries.append(1))
        part.demand()
        wait_until(lambda: len(tries) > 1 or part.stage is not CheckStage.DEMANDED)
        assert part.stage is CheckStage.DEMANDED
        net.act(part.buyer, PayParts((part.id,)))


def test_a_validator_without_the_memory_abstains_at_once(net, honest, monkeypatch):
    async def ask(request, _answer, inputs, _time_s):
        asked.append(request)
        return check_accusation(request, [await inputs.load(cid) for cid in inputs.cids])

    part, asked = HandPart(net, honest).delivered(), []
    monkeypatch.setattr(Calculator, "ask", staticmethod(ask))
    monkeypatch.setattr("compute.batch.calculating.is_large", lambda _: True)
    monkeypatch.setattr("p2p_aios.system.memory.free_bytes", lambda: 0)
    assert (part.accuse(0).ending(), len(asked)) == (UNDECIDED, 1)
    await_line(net, f"{part.id.hex()} cannot be decided here: memory_exhausted")


def test_only_the_false_row_convicts(net):
    with net.working() as liar, liar.lying(containing=b"canary 2"):
        assert HandPart(net, liar).delivered().accuse(1).ending() == PAID
        assert HandPart(net, liar).delivered().accuse(2).ending() == ("REFUNDED", "output_wrong")
        assert not liar.has_bond
        await_line(net, "not paid, because this worker has lost its bond")


def test_an_unreadable_output_is_wrong(net):
    with net.working() as liar, liar.returning_rubbish():
        assert HandPart(net, liar).delivered().accuse(0).ending() == ("REFUNDED", "output_wrong")
        assert not liar.has_bond


def test_a_worker_who_withholds_is_fined_and_can_register_again(net, monkeypatch):
    with net.working() as liar, liar.returning_rubbish(b"unseen"), liar.withholding(0):
        bond = liar.record.bond
        assert HandPart(net, liar).delivered().demand().ending() == ("REFUNDED", "output_withheld")
        assert liar.record.bond == bond - PAYMENT
        liar.stop()
        monkeypatch.setattr(net.parts.chain.transit._links, "_address", "/p2p/moved")
        liar.start()
        assert node_of(net, liar) == "/p2p/moved"
