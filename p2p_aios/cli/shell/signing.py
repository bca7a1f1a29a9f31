"""Shared by all commands that send a transaction: their options and how they print the result."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import (
    FeeOption,
    KeyOption,
    PassphraseOption,
    TimeoutOption,
    signing_name,
    unlock,
)
from p2p_aios.cli.shell.display import emit_fields, text_of
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.system.terminal import warn
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import Address, Amount, Hash, Height

if TYPE_CHECKING:
    from p2p_aios.ledger.api import WorkerView
    from p2p_aios.sdk.client import Client

NoWaitOption = Annotated[
    bool,
    typer.Option("--no-wait", help="Do not wait for the result. `aios tx wait` shows it later."),
]


@dataclass(frozen=True, slots=True)
class Signing:
    """Options of a transaction: key, fee, and how long to wait."""

    key: KeyOption = "default"
    fee: FeeOption = None
    no_wait: NoWaitOption = False
    timeout_s: TimeoutOption = 30
    passphrase_file: PassphraseOption = None

    @property
    def amount(self) -> Amount | None:
        """The fee, as the SDK takes it."""
        return None if self.fee is None else Amount(self.fee)

    @property
    def address(self) -> Address:
        """Of the key. It needs no passphrase."""
        from p2p_aios.cli.shell.keyring import key_address

        return key_address(signing_name(self.key))

    def unlock(self) -> KeyPair:
        """The signing key. Raises as `arguments.unlock`."""
        return unlock(self.key, self.passphrase_file)


def submit(
    signing: Signing,
    action: Action,
    uploads: Sequence[bytes] = (),
    replaces: Hash | None = None,
    key: KeyPair | None = None,
    shows_fee: bool = True,
    warnings: Sequence[str] | None = None,
) -> Hash:
    """Sign and send an action, and print the result. Returns the id of the transaction.

    uploads: blobs that the action names. They are uploaded first.
    replaces: a waiting transaction that this one replaces.
    key: the signing key, if the caller has unlocked it already.
    warnings: what the user was told before. The JSON repeats them.
    """
    # Imported here: help and completion of this group need no client.
    from p2p_aios.sdk.client import require_success

    signer = signing.unlock() if key is None else key

    async def run(client: "Client") -> tuple[Hash, TransactionStatus | None]:
        if replaces is None:
            id = await deliver(client, signer, action, signing.fee, uploads)
        else:
            id = await client.replace(signer, replaces, action, fee=signing.amount)
        if signing.no_wait:
            return id, None
        status = await client.wait(id, signing.timeout_s)
        require_success(status)
        return id, status

    id, status = ask(run)
    if current().is_json:
        sent = {"id": id.hex()} if status is None else schema.to_json(status)
        emit_fields(sent if warnings is None else sent | {"warnings": warnings})
    elif status is None or not shows_fee:
        emit_fields({"id": id.hex()})
    else:
        _print_final(status)
    return id


def send(signing: Signing, action: Action) -> tuple[Hash, TransactionStatus | None]:
    """As `submit`, but it prints nothing. The status is None with --no-wait."""
    key, fee = signing.unlock(), signing.amount
    if signing.no_wait:
        return ask(lambda client: client.send(key, action, fee=fee)), None
    status = ask(
        lambda client: client.send_and_wait(key, action, fee=fee, timeout_s=signing.timeout_s)
    )
    return status.id, status


def describe_sent(id: Hash, status: TransactionStatus | None) -> dict[str, Any]:
    if status is None or status.receipt is None:
        return {"id": id.hex()}
    return {"id": id.hex(), "height": status.height, "fee": show_amount(status.receipt.fee)}


def quote_fee(action: Action) -> Any:
    """For --dry-run: the fee, as `show_amount` gives it."""
    from p2p_aios.ledger.api import choose_terms

    async def find_fee(client: "Client") -> Amount:
        chain, _ = await client.chain()
        return choose_terms(chain, await client.params(), Height(0), 0, action).fee

    warn("nothing was sent")
    return show_amount(ask(find_fee))


def show_amount(units: Amount) -> Any:
    return schema.to_json(units, Amount) if current().is_json else text_of(units, Amount)


async def deliver(
    client: "Client", key: KeyPair, action: Action, fee: int | None, uploads: Sequence[bytes] = ()
) -> Hash:
    """Upload the blobs of an action, then send the action. Returns the id of the transaction."""
    await client.blobs.put_missing(uploads)
    await warn_if_nobody(client, key.address, action)
    return await client.send(key, action, fee=None if fee is None else Amount(fee))


def _print_final(status: TransactionStatus) -> None:
    """Print what is new to the sender. `aios tx show` shows the rest."""
    receipt = status.receipt
    emit_fields(
        {
            "id": status.id.hex(),
            "final_at": f"height {status.height}",
            "fee": text_of(receipt.fee, Amount) if receipt else None,
        }
    )


async def warn_if_nobody(client: "Client", submitter: Address, action: Action) -> None:
    """Print a warning on standard error if too few contributors would take it now."""
    match action:
        case SubmitTask() as task:
            needed, what = task.updates_min, "task"
        case SubmitJob():
            needed, what = 1, "job"
        case _:
            return
    willing = sum(is_willing(worker, submitter, action) for worker in await client.workers())
    if willing < needed:
        warn(
            f"warning: this {what} needs {needed} contributors, and {willing} accept it now. If "
            "that does not change within two minutes, your money comes back. "
            "`aios worker list` shows whose tasks each contributor accepts. On a testnet, sign "
            "with one of its wallets, such as --key .testnet/keys/alice.pem",
        )


def is_willing(worker: "WorkerView", submitter: Address, action: SubmitTask | SubmitJob) -> bool:
    """Whether the chain may assign it to this worker."""
    from p2p_aios.ledger.api import obstacle_of

    if isinstance(action, SubmitTask):
        return obstacle_of(worker, submitter, action) is None
    if action.kind not in worker.kinds:
        return False
    is_private = action.kind is JobKind.TRAIN
    return not is_private or submitter in (worker.address, *(worker.submitters or ()))
