"""`aios tx`: sends coins and looks at transactions."""

from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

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
    unlock,
)
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.tx.transferfile import read_transfers
from p2p_aios.codec import cbor, schema
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.system.terminal import say
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import (
    SALT_MAX,
    TRANSACTION_BYTES_MAX,
    Transaction,
    check_transaction,
)
from p2p_aios.units import Address, Amount, Hash, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

app = new_group("Send coins, and look at transactions.")
IN_FLIGHT_MAX: Final = 32
"""Transactions of a batch that wait at once. A node accepts 64 of one account."""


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
    if current().is_json:
        emit_json({"id": status.id.hex(), "raw": raw})
    else:
        say(raw)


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
) -> None:
    """Send all transfers of a file in their order, and print the result of each.

    The whole file is checked before the first transfer is sent, and so is the balance, with all
    fees. The command stops with status 1 when a transfer is refused or fails. Some later transfers
    may have been sent by then: their results are printed, too. Before you run it again, remove the
    rows that are paid.

    \b
    aios tx batch payroll.csv --key alice
    """
    transfers = read_transfers(file, reading.options(), warn)
    signer = unlock(key, passphrase_file)

    ask(lambda client: _send_lines(client, signer, transfers, timeout_s))


async def _send_lines(
    client: "Client", key: KeyPair, lines: Sequence[tuple[int, Transfer]], timeout_s: float
) -> None:
    """Keep IN_FLIGHT_MAX transfers waiting: send the next one when the oldest is final."""
    await _check_balance(client, key, lines)
    under_way: deque[tuple[int, Hash]] = deque()
    fault: AiosError | None = None
    for line, transfer in lines:
        if len(under_way) == IN_FLIGHT_MAX:
            fault = await _tell_final(client, *under_way.popleft(), timeout_s)
        if fault is not None:
            break
        try:
            under_way.append((line, await client.send(key, transfer)))
        except AiosError as refusal:
            # First print the results of those that were sent.
            fault = refusal
            fault.message = f"line {line}: {fault.message}"
            break
    for line, id in under_way:
        failure = await _tell_final(client, line, id, timeout_s)
        fault = fault or failure
    if fault is not None:
        raise fault


async def _check_balance(
    client: "Client", key: KeyPair, lines: Sequence[tuple[int, Transfer]]
) -> None:
    """Raises Invalid(`funds_insufficient`) if the balance would end before the last transfer."""
    chain_id, genesis = await client.chain()
    account = await client.account(key.address)
    expires = expiry(genesis.params, account.height)
    fees: dict[int, Amount] = {}
    spent = needed = 0
    for nonce, (_, transfer) in enumerate(lines, account.next_nonce):
        # The fee grows with the bytes, and only these two numbers differ in their length.
        size = len(cbor.encode([nonce, transfer.amount]))
        if size not in fees:
            draft = sign_action(
                key, chain_id, genesis.params, transfer, nonce=nonce, expires=expires, salt=SALT_MAX
            )
            fees[size] = draft.body.fee
        needed = max(needed, spent + fees[size] + transfer.amount)
        spent += fees[size] + (0 if transfer.recipient == key.address else transfer.amount)
    if needed > account.balance:
        raise Invalid(
            "funds_insufficient",
            f"the transfers need {format_amount(Amount(needed))} AIOS with their fees, but the "
            f"balance is {format_amount(account.balance)}; nothing was sent",
        )


async def _tell_final(client: "Client", line: int, id: Hash, timeout_s: float) -> Invalid | None:
    """Print the result of a transfer. Returns the error if it failed."""
    # Imported here: help and completion of this group need no client.
    from p2p_aios.sdk.client import require_success

    status = await client.wait(id, timeout_s)
    code = status.receipt.code if status.receipt else None
    told = {"line": line, "id": id.hex(), "height": status.height, "code": code}
    if current().is_json:
        emit_json(told)
    else:
        say(f"line {line}  {id.hex()}  height {status.height}  {code}")
    try:
        require_success(status)
    except Invalid as failure:
        return failure
    return None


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
