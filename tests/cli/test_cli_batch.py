"""Many transfers at once, decoding without a node, and following events."""

import json
import os
import threading
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pytest
import trio

from p2p_aios.cli.shell.arguments import parse_owner
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.sdk import Client, sign_action
from p2p_aios.sdk.payment_journal import BatchJournal, open_journal
from p2p_aios.sdk.payments import IN_FLIGHT_MAX
from p2p_aios.sdk.transfer_file import read_transfers
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import TransactionBody, sign_transaction
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Hash, Height, format_amount, parse_amount
from tests.cli.conftest import Node, Run
from tests.rpc.world import ALICE, BOB, GENESIS
from tests.tables.test_reader import parquet, save, workbook

Keys = dict[str, KeyPair]


def write(tmp_path: Path, text: str) -> Path:
    file = tmp_path / "transfers"
    file.write_text(text)
    return file


@pytest.mark.usefixtures("node")
def test_a_batch_is_sent_in_order_and_told_of(run: Run, keys: Keys, tmp_path: Path) -> None:
    lines = ["to,amount"] + [f"{format_address(keys['bob'].address)},1"] * 40 + ["bob, 0.5"]
    ran = run("tx", "batch", str(write(tmp_path, "\n".join(lines))), "--key", "alice", "--json")
    told = [json.loads(line) for line in ran.out.splitlines()]
    assert ran.code == 0
    assert [each["line"] for each in told] == list(range(2, 43))
    assert {each["code"] for each in told} == {"ok"}
    heights = [each["height"] for each in told]
    assert heights == sorted(heights)
    account = run("account", "show", "bob", "--json").json
    assert account["balance"] == str(40 * AIOS + AIOS // 2)
    one = write(tmp_path, '{"to": "bob", "amount": "2"}\n\n')
    assert "line 1  " in run("tx", "batch", str(one), "-k", "alice").out


@pytest.mark.usefixtures("keys")
def test_a_failed_line_ends_the_batch(run: Run, node: Node, tmp_path: Path) -> None:
    """Another block than expected spends the money that the second line needs."""
    backend = node.backend
    spent = sign_action(
        ALICE, backend.chain_id, GENESIS.params, Transfer(BOB.address, Amount(500 * AIOS)),
        nonce=0, expires=Height(1000),
    )  # fmt: skip

    async def include_it() -> None:
        while len(backend.waiting) < 3:
            await trio.sleep(0.01)
        await backend.finalize([spent])
        await node.begin()

    file = write(tmp_path, "to,amount\nbob,600\n" + "bob,1\n" * 60)
    node.call(node.stop)
    assert run("tx", "send", "bob", "7", "--key", "alice", "--no-wait").code == 0
    node.call(node.start, include_it)
    ran = run("tx", "batch", str(file), "--key", "alice", "--json")
    *told, fault = map(json.loads, ran.out.splitlines())
    assert (ran.code, fault["error"]["code"]) == (1, "funds_insufficient")
    codes = {each["line"]: each["code"] for each in told}
    assert (codes.pop(2), set(codes.values())) == ("funds_insufficient", {"ok"})
    assert len(codes) < IN_FLIGHT_MAX, "no further lines are sent"
    balance = run("account", "show", "bob", "--json").json["balance"]
    assert balance == str((500 + len(codes)) * AIOS)
    assert run("tx", "send", "alice", "400", "--key", "bob").code == 0
    assert run("tx", "batch", str(file), "--key", "alice").code == 0
    assert coins_of_bob(run) == 99 + 660, "only the failed line and the rest are paid"


def coins_of_bob(run: Run) -> int:
    return int(run("account", "show", "bob", "--json").json["balance"]) // AIOS


@pytest.fixture
def interrupted(run, node, keys, tmp_path, monkeypatch):  # noqa: ARG001
    """Runs a batch of 111 coins until an entry of its journal, and returns the command."""
    file = write(tmp_path, "to,amount\nbob,1\nbob,10\nbob,100\n")
    command, note = ("tx", "batch", str(file), "--key", "alice", "--json"), BatchJournal.note

    def interrupt(entries):
        left = iter(range(entries - 1, -1, -1))

        def note_and_stop(journal, *entry):
            note(journal, *entry)
            if not next(left):
                with journal.path.open("ab") as torn:
                    torn.write(b'[2, "8')
                raise KeyboardInterrupt

        with monkeypatch.context() as patch:
            patch.setattr(BatchJournal, "note", note_and_stop)
            assert run(*command).code != 0
        return command

    return interrupt


@pytest.mark.parametrize("entries", range(1, 7))
def test_an_interrupted_batch_pays_each_line_once(run, interrupted, entries):
    ran = run(*interrupted(entries))
    told = [json.loads(line) for line in ran.out.splitlines()]
    assert (ran.code, [each["line"] for each in told]) == (0, [2, 3, 4])
    assert coins_of_bob(run) == 111
    assert run("tx", "show", told[0]["id"], "--json").json["height"] == told[0]["height"]


def test_a_line_whose_nonce_is_used_needs_a_node_with_its_blocks(
    run, node, interrupted, monkeypatch
):
    async def first_height():
        return 10**6

    command = interrupted(2)
    assert run("tx", "send", "bob", "200", "--key", "alice").code == 0
    with monkeypatch.context() as patch:
        patch.setattr(node.backend, "first_height", first_height)
        assert run(*command).json["error"]["code"] == "unknown_transaction"
    assert (run(*command).code, coins_of_bob(run)) == (0, 311)


def test_a_line_is_signed_again_only_after_it_has_expired(run, node, interrupted, monkeypatch):
    async def refuse(*_):
        raise Invalid("fee_too_low", "offer more")

    node.call(node.stop)
    monkeypatch.setattr("p2p_aios.ledger.signing.LIFETIME_BLOCKS", 2)
    command = interrupted(1)
    with monkeypatch.context() as patch:
        patch.setattr(node.backend, "submit", refuse)
        assert run(*command, "--timeout", "0").json["error"]["code"] == "transaction_pending"
    monkeypatch.setattr("p2p_aios.ledger.signing.LIFETIME_BLOCKS", 240)
    for _ in range(2):
        node.call(node.backend.finalize)
    node.call(node.begin)
    assert (run(*command).code, coins_of_bob(run)) == (0, 111)


@pytest.mark.usefixtures("node", "keys")
def test_a_finished_batch_is_paid_again_only_under_a_new_name(run, tmp_path):
    command = ("tx", "batch", str(write(tmp_path, "to,amount\nbob,1\n")), "--key", "alice")
    for name, status, coins in ((None, 0, 1), (None, 1, 1), ("may", 0, 2), ("may", 0, 2)):
        assert run(*command, *(("--once", name) if name else ())).code == status
        assert coins_of_bob(run) == coins
    assert (run(*command, "--once", "../june").code, coins_of_bob(run)) == (0, 3)
    write(tmp_path, "to,amount\nbob,2\n")
    assert "[batch_differs]" in run(*command, "--once", "may").err


@pytest.mark.usefixtures("node", "keys")
@pytest.mark.parametrize("first", [(), ("--once", "may")])
def test_an_extended_or_renamed_file_pays_no_line_twice(run, tmp_path, first):
    file = write(tmp_path, "to,amount\nbob,1\nbob,1\n")
    assert run("tx", "batch", str(file), "--key", "alice", *first).code == 0
    for place in (file, tmp_path / "copy.csv"):
        place.write_text("amount,to\n10,bob\n1.0,bob\n")
        error = run("tx", "batch", str(place), "--key", "alice", "--json").json["error"]
        assert (error["code"], "1 of 2 lines (3)" in error["message"]) == ("batch_repeats", True)
    assert coins_of_bob(run) == 2
    write(tmp_path, "to,amount\nbob,10\n")
    assert (run("tx", "batch", str(file), "--key", "alice").code, coins_of_bob(run)) == (0, 12)


@pytest.mark.parametrize("entries", [1, 4])
def test_a_file_that_is_changed_after_an_interruption_is_refused(
    run, interrupted, tmp_path, entries
):
    command = interrupted(entries)
    write(tmp_path, "to,amount\nbob,1\nbob,10\nbob,200\n")
    assert run(*command).json["error"]["code"] == "batch_repeats"


def test_an_interrupted_batch_that_gets_a_name_goes_on(run, interrupted):
    command = (*interrupted(4), "--once", "may")
    for _ in range(2):
        assert (run(*command).code, coins_of_bob(run)) == (0, 111)


def test_a_journal_that_is_in_use_or_damaged_is_refused(tmp_path):
    batch = (tmp_path, [Transfer(BOB.address, Amount(1))], "may")
    with open_journal(*batch) as journal:
        journal.note(0, b"signed")
        with pytest.raises(Unavailable, match="account_busy"), open_journal(*batch):
            pass
    journal.path.write_bytes(journal.path.read_bytes().replace(b"[0", b"[1"))
    with pytest.raises(Corrupt, match="batch_journal_damaged"), open_journal(*batch):
        pass
    with open_journal(*batch[:2], None) as other, pytest.raises(Corrupt, match=journal.path.name):
        other.find_sent_by_others()


@pytest.mark.usefixtures("keys")
def test_a_refused_line_is_named(
    run: Run, node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    submit, asked = node.backend.submit, []

    async def refuse_the_third(raw: bytes, replaces: Hash | None) -> Hash:
        asked.append(raw)
        if len(asked) == 3:
            raise Invalid("fee_too_low", "offer more")
        return await submit(raw, replaces)

    monkeypatch.setattr(node.backend, "submit", refuse_the_third)
    file = write(tmp_path, "to,amount\n" + "bob,1\n" * 5)
    ran = run("tx", "batch", str(file), "--key", "alice", "--json")
    *told, fault = map(json.loads, ran.out.splitlines())
    assert [each["line"] for each in told] == [2, 3]
    assert fault["error"] == {"code": "fee_too_low", "message": "line 4: offer more"}
    assert (ran.code, len(asked)) == (1, 3)


@pytest.mark.usefixtures("keys")
@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "0 transfers"),
        ("to,amount\n", "0 transfers"),
        ("to,amount\nbob\n", "line 2: it has 1 values"),
        ("to,amount\nbob,\nbob,1\n", "line 2: it needs both"),
        ("to,amount\n,AIOS\nbob,1\nbob,2\n", "line 2: it needs both"),
        ("to,sum\nbob,1\n", "line 1: the columns must be to and amount, but are 'to', 'sum'"),
        ("to,amount,unit\nbob,1,EUR\n", "line 1: the columns must be to and amount"),
        ("to,amount\nbob,1\nnobody,1\n", "line 3: there is no key 'nobody'"),
        ("to,amount\nbob,one\n", "line 2: "),
        ("to,amount,to\nbob,1,alice\n", "must be to and amount, but are 'to "),
        ("to,amount, amount\nbob,1,2\n", "but are 'to', 'amount "),
        ("to,amount\nbob,1,5\n", "line 2: it has 3 values"),
        ("to;amount\nbob;1,5\n", "line 2: the mark in the amount"),
        ("to;amount\nbob;1.500\n", "say --decimal"),
        ('{"to": "bob", "amount": "1", "amount": "9"}', "line 1: each line must be one JSON"),
        ('to,amount\n"bob,1\n', "line 2: a quote is not closed"),
        ('{"to": "bob", "amount": true}', "line 1: 'true' is not an amount"),
        ('{"to": "bob", "amount": "1"}\n{}', "line 2: it needs both"),
        ('{"to": "bob", "amount": "1"}\n[]', "line 2: each line must be one JSON object"),
        ('[{"to": "bob", "amount": "1"}]', "line 1: each line must be one JSON object"),
        ('{"to": "bob", "amount": "1"}\n{', "line 2: each line must be one JSON object"),
        pytest.param("{" + '"a":[' * 100_000, "line 1: values are nested", id="deep"),
    ],
)
def test_a_malformed_file_sends_nothing(tmp_path: Path, text: str, why: str) -> None:
    with pytest.raises(Invalid, match="transfer_malformed") as caught:
        read_transfers(write(tmp_path, text), find_recipient=parse_owner)
    assert why in caught.value.message


@pytest.mark.parametrize(
    ("content", "options"),
    [
        ("amount , to\r\n\r\n 12345678901.00000001 , bob\r\n", {}),
        ("to,amount\nbob,12_345_678_901.00000001", {}),
        ("To;Amount;\nbob;12345678901.00000001;\n;;\n", {}),
        ("TO\tAMOUNT\nbob\t12345678901.00000001".encode("utf-16"), {"encoding": "utf-16"}),
        ("to;amount\nbob;12.345.678.901,00000001", {"decimal": ","}),
        ("bob,12345678901.00000001", {"names": ("to", "amount")}),
        ('\ufeff{"amount": 12345678901.00000001, "to": "bob"}', {}),
        (workbook(Pay=[["To", "Amount"], ["bob", "12345678901.00000001"]]), {}),
        (parquet(pa.table({"to": ["bob"], "amount": [Decimal("12345678901.00000001")]})), {}),
    ],
    ids=range(9),
)
def test_each_way_to_save_pays_the_same(keys, tmp_path, content, options):
    ((_, transfer),) = read_transfers(
        save(tmp_path, content), TableOptions(**options), find_recipient=parse_owner
    )
    assert transfer == Transfer(keys["bob"].address, 12345678901 * AIOS + 1)


def test_a_pipe_is_read(keys):
    source, sink = os.pipe()
    os.write(sink, b"to,amount\nbob,1\n")
    os.close(sink)
    with open(source):
        transfers = read_transfers(Path(f"/dev/fd/{source}"), find_recipient=parse_owner)
    assert transfers == [(2, Transfer(keys["bob"].address, AIOS))]


@pytest.mark.usefixtures("node", "keys")
def test_a_batch_above_the_balance_pays_nothing(run, tmp_path):
    def pay(last):
        file = write(tmp_path, f"to,amount\nbob,1\nbob,{format_amount(last).replace(',', '')}\n")
        return run("tx", "batch", str(file), "--key", "alice", "--json")

    def account():
        return run("account", "show", "alice", "--json").json

    balance = int(account()["balance"])
    error = pay(balance - AIOS).json["error"]
    assert (error["code"], account()["next_nonce"]) == ("funds_insufficient", 0)
    fees = parse_amount(error["message"].split()[3].replace(",", "")) - balance
    assert pay(balance - AIOS - fees + 1).code == 1
    assert account()["next_nonce"] == 0
    assert pay(balance - AIOS - fees).code == 0
    # A salt that happens to be short makes a fee a little lower.
    assert int(account()["balance"]) < fees // 10


def test_an_unreadable_file(run: Run, tmp_path: Path) -> None:
    missing = run("tx", "batch", str(tmp_path / "none"))
    assert (missing.code, "[transfer_file_unreadable]" in missing.err) == (1, True)
    (tmp_path / "binary").write_bytes(bytes(99))
    assert "[transfer_file_unreadable]" in run("tx", "batch", str(tmp_path / "binary")).err


def test_a_transaction_is_decoded_without_a_node(run: Run) -> None:
    body = TransactionBody(
        ZERO_HASH, ALICE.public_key, 7, Amount(9), Height(1), Transfer(BOB.address, Amount(AIOS))
    )
    signed = sign_transaction(ALICE, body)
    shown = run("tx", "decode", signed.raw.hex(), "--json").json
    assert shown["id"] == signed.id.hex()
    assert shown["transaction"]["body"]["nonce"] == 7
    text = run("tx", "decode", "0x" + signed.raw.hex()).out
    assert format_address(ALICE.address) in text
    assert "1 AIOS" in text
    forged = signed.raw[:-1] + bytes((signed.raw[-1] ^ 1,))
    for wrong in (forged.hex(), "00", "zz", signed.raw.hex() + "00"):
        assert run("tx", "decode", wrong).code == 1, wrong


@pytest.mark.usefixtures("keys", "node")
def test_what_is_shown_raw_can_be_decoded(run: Run) -> None:
    sent = run("tx", "send", "bob", "1", "--key", "alice", "--json").json
    raw = run("tx", "show", sent["id"], "--raw").out.strip()
    assert run("tx", "show", sent["id"], "--raw", "--json").json == {"id": sent["id"], "raw": raw}
    assert run("tx", "decode", raw, "--json").json == {
        "id": sent["id"],
        "transaction": sent["transaction"],
    }


@pytest.fixture
def payments(node: Node) -> Iterator[None]:
    """Alice pays Bob again and again."""
    stop = threading.Event()

    async def pay() -> None:
        async with Client(node.url) as client:
            while not stop.is_set():
                await client.send(ALICE, Transfer(BOB.address, Amount(1)))
                await trio.sleep(0.1)

    thread = threading.Thread(target=trio.run, args=(pay,))
    thread.start()
    yield
    stop.set()
    thread.join(60)
    assert not thread.is_alive()


@pytest.mark.usefixtures("payments")
def test_events_are_followed(run: Run, keys: Keys) -> None:
    bob = format_address(keys["bob"].address)
    wanted = ("events", "follow", "--kinds", "Transferred,JobSettled", "--subject", bob)
    ran = run(*wanted, "--count", "2", "--json")
    first, second = map(json.loads, ran.out.splitlines())
    assert first["height"] <= second["height"]
    assert bob in json.dumps(first["event"])
    assert "Transferred" in run("events", "follow", "-n", "1").out
    wrong = run("events", "follow", "--kinds", "Nothing")
    assert (wrong.code, "[unknown_event_kind]" in wrong.err) == (1, True)


@pytest.mark.usefixtures("node", "keys")
def test_a_block_is_shown_with_its_transactions_where_asked(run: Run) -> None:
    sent = run("tx", "send", "bob", "1", "--key", "alice", "--json").json
    show = ("block", "show", str(sent["height"]), "--json")
    assert run(*show, "--tx").json["transactions"] == [sent["transaction"]]
    assert run(*show).json["transactions"] is None
