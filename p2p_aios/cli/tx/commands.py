"""`aios tx`: sends coins and looks at transactions."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import (
    AddressArgument,
    AmountArgument,
    IdArgument,
    KeyOption,
    PassphraseOption,
    TimeoutOption,
    checked,
    parse_id,
    parse_owner,
    unlock,
)
from p2p_aios.cli.shell.display import emit, emit_either, emit_fields, emit_json, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import RULEBOOK
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import TRANSACTION_BYTES_MAX, Transaction, check_transaction
from p2p_aios.units import Address, Amount, Hash

app = new_group("Send coins, and look at transactions.")


@app.command()
@spread
def send(
    recipient: AddressArgument,
    amount: AmountArgument,
    signing: Signing,
    replaced: Annotated[
        str | None,
        typer.Option("--replace", metavar="ID", help="Your waiting transaction to replace."),
    ] = None,
) -> None:
    """Send AMOUNT of AIOS to an address, and wait until the transfer is final.

    Other waiting transactions of the account are not changed. If one of them waits too long,
    replace it with --replace. The chain then includes only one of the two. The new fee is at least
    10 % higher.

    \b
    aios tx send aios1... 12.5
    aios tx send bob 0.001 --key alice --no-wait
    aios tx send bob 0.001 --key alice --replace 3f9c...
    """
    replaces = None if replaced is None else checked(parse_id)(replaced)
    submit(signing, Transfer(Address(recipient), Amount(amount)), replaces=replaces)


@app.command()
def show(
    id: IdArgument,
    is_raw: Annotated[
        bool, typer.Option("--raw", help="Print only the encoded transaction, in hexadecimal.")
    ] = False,
) -> None:
    """Show a transaction: its state, its height and its receipt.

    The state is pending, finalized or void. A void transaction can never be included, and costs
    nothing: it has expired, or another transaction of the account has used its nonce.

    \b
    aios tx show 3f9c...
    aios tx show 3f9c... --raw
    """
    status = ask(lambda client: client.transaction(Hash(id)))
    if not is_raw:
        emit(status)
        return
    raw = schema.encode(status.transaction).hex()
    emit_either({"id": status.id.hex(), "raw": raw}, raw)


@app.command()
def wait(id: IdArgument, timeout_s: TimeoutOption = 30) -> None:
    """Wait until a transaction is final, then show it.

    \b
    aios tx wait 3f9c... --timeout 60
    """
    emit(ask(lambda client: client.wait(Hash(id), timeout_s)))


@app.command()
@spread
def batch(
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="A table with the columns `to` and `amount`.")
    ],
    reading: TableReading,
    key: KeyOption = "default",
    timeout_s: TimeoutOption = 30,
    passphrase_file: PassphraseOption = None,
    name: Annotated[
        str | None,
        typer.Option(
            "--once", metavar="NAME", help="Name of this payment. It is never paid a second time."
        ),
    ] = None,
) -> None:
    """Send all transfers of a file in their order, and print the result of each.

    The whole file is checked before the first transfer is sent, and so is the balance, with all
    fees. The command stops with status 1 when a transfer is refused or fails. Some later transfers
    may have been sent by then: their results are printed, too.

    After an error or an interruption, run the same command again: it pays only what is not paid
    yet. A file that repeats a transfer of an earlier batch is refused, unless --once gives it a new
    name.

    \b
    aios tx batch payroll.csv --key alice
    aios tx batch payroll.csv --key alice --once december
    """
    # Imported here: help and completion of this group need no client.
    from p2p_aios.sdk.payments import LineResult, pay_lines
    from p2p_aios.sdk.transfer_file import read_transfers

    def tell(result: LineResult) -> None:
        emit_either(
            {**result._asdict(), "id": result.id.hex()},
            f"line {result.line}  {result.id.hex()}  height {result.height}  {result.code}",
        )

    transfers = read_transfers(file, reading.options(), warn, parse_owner)
    signer, journals = unlock(key, passphrase_file), current().home / "batches"
    ask(lambda client: pay_lines(client, signer, transfers, name, timeout_s, journals, tell))


@app.command()
def decode(
    raw: Annotated[
        str, typer.Argument(metavar="RAW", help="The encoded transaction, in hexadecimal.")
    ],
) -> None:
    """Decode a transaction and check its signature. This needs no node.

    \b
    aios tx decode 8284...
    """
    try:
        encoded = bytes.fromhex(raw.removeprefix("0x"))
    except ValueError:
        raise Invalid("raw_malformed", "a transaction must consist of hexadecimal digits") from None
    transaction = schema.decode(Transaction, encoded, TRANSACTION_BYTES_MAX, RULEBOOK.vocabulary)
    checked = check_transaction(encoded, transaction.body.chain_id, RULEBOOK.vocabulary)
    if current().is_json:
        emit_json({"id": checked.id.hex(), "transaction": schema.to_json(transaction)})
        return
    emit_fields({"id": checked.id.hex(), "from": format_address(checked.sender)})
    emit(transaction)
