"""One call of `p2p_aios.jobs`: its node, the agreement to the price, and what it tells the user."""

import shlex
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, TypeVar

import trio

from compute.sdk.batches import Cancellation, CheckEffort
from compute.sdk.buying.confidential.advice import CHECKING_ADVICE, describe_effort
from compute.sdk.buying.journal import is_cancel_waiting, journal_place, training_journal_place
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.frames.access import NodeAccess, find_access
from p2p_aios.frames.folders import make_root
from p2p_aios.frames.tables import GivenTable, open_table
from p2p_aios.frames.wishes import JobWishes, reword
from p2p_aios.progress import describe_duration
from p2p_aios.sdk import Client
from p2p_aios.system.background import run_blocking
from p2p_aios.system.phases import PhaseProgress, ticking
from p2p_aios.system.refusal import fault_of
from p2p_aios.system.terminal import warn
from p2p_aios.units import Amount, format_amount

T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class JobPrice:
    """What a call with `quote=True` returns."""

    cost: Decimal
    """The price in AIOS, with fees and `spent`. It suffices as `max_cost` unless parts repeat."""
    spent: Decimal
    """The AIOS that earlier calls of this job have spent."""
    parts: int
    """The number of parts into which the job is divided."""
    workers: int
    """The number of workers that can get its parts."""
    quota_wait_s: int
    """How many seconds the node's upload quota will hold up the rows."""
    is_private: bool
    """Whether only members of the network can read a public job. Otherwise everybody can."""
    readers: tuple[str, ...] = ()
    """Sentences that say who can read what."""
    check: CheckEffort | None = None
    """The seconds and the memory that this machine's own check needs. None for a public job."""


class PythonCall:
    """What the steps of one call share."""

    def __init__(self, wishes: JobWishes, stack: ExitStack) -> None:
        self.wishes, self.stack = wishes, stack
        self.progress = PhaseProgress("preparing")
        self.notes: list[str] = []
        """Warnings that are not printed yet."""
        self.copy: Path | None = None
        """The file that stands for the caller's table."""

    @cached_property
    def access(self) -> NodeAccess:
        own = self.wishes
        return find_access(own.node, own.key, own.token, own.checkpoint, own.profile)

    def ask(self, question: Callable[[Client], Awaitable[T]]) -> T:
        """Run this with a client of the node, until it ends or the caller is interrupted."""
        connect = self.access.connect

        async def work(interruption: trio.CancelScope) -> tuple[T] | None:
            with interruption:
                async with connect() as client:
                    return (await question(client),)
            return None

        return run_blocking(work)[0]

    def identify_buyer(self) -> bytes:
        """Reach the network before any long work, and name it with the account."""

        async def identify(client: Client) -> bytes:
            return (await client.chain())[0] + self.access.key.address

        return b"" if self.wishes.local else self.ask(identify)

    def open_table(self, rows: Any) -> GivenTable:
        """Open the caller's table until the call ends. Raises Invalid(`rows_unfit`)."""

        def show(count: int) -> None:
            self.progress.show("reading the dataset", 0, f"{count:,} rows")

        spool = self.stack.enter_context(TemporaryFile(dir=make_root()))  # noqa: SIM115
        table = open_table(rows, "text", spool, show)
        if not table.labels:
            raise Invalid("rows_unfit", "this table has no columns")
        self.show("copying the rows", 0)
        return table

    def show(self, step: str, share: float) -> None:
        """Note how far a phase is."""
        if not self.wishes.quiet:
            self.progress.show(step, share)

    def tell(self, *lines: str) -> None:
        """Print the warnings so far, and then these lines unless the call is quiet."""
        while self.notes:
            warn(f"note: {self.reword(self.notes.pop(0))}")
        if lines and not self.wishes.quiet:
            warn(*map(self.reword, lines))

    def reword(self, message: str) -> str:
        """Fit a message of the command to a caller in Python."""
        return reword(message.replace(str(self.copy), "the table") if self.copy else message)

    def agree(self, quote: JobPrice) -> None:
        """Say what the job costs and shows. Raises Invalid(`batch_unconfirmed`) without a bound."""
        warning = " ".join(quote.readers)
        price = f"This job costs about {quote.cost:f} AIOS"
        price += f", of which {quote.spent:f} are spent." if quote.spent else "."
        if quote.quota_wait_s:
            price += f" The node's quota holds it up for {describe_duration(quote.quota_wait_s)}."
        price = " ".join((price, *describe_effort(quote.check)))
        if self.wishes.max_cost is None:
            remedy = "Agree with `max_cost`, or calculate here with `local=True`"
            raise Invalid("batch_unconfirmed", f"nothing was sent. {price} {warning} {remedy}")
        self.tell(f"{price} Parts: {quote.parts:,}.")
        warn(warning)

    def cancel(self, end: Callable[..., Awaitable[Cancellation]], out: Path) -> None:
        """End the job of this output, also if another program runs it, and wait for its workers."""
        self.show("waiting for what workers hold", 0)
        if not (journal_place(out).is_file() or training_journal_place(out).is_file()):
            why = "nothing is ordered for these rows with this model, these options and this key"
            raise Invalid("unknown_job", why)
        ended = self.ask(lambda client: end(client, self.access.key, out))
        paid, returned = in_aios(ended.paid + ended.fees), in_aios(ended.returned)
        self.tell(f"The job has ended. It has cost {paid:f} AIOS, and {returned:f} came back.")
        if ended.locked:
            warn(f"Workers still get {in_aios(ended.locked):f} AIOS if they deliver in time.")


@contextmanager
def open_call(wishes: JobWishes) -> Iterator[PythonCall]:
    """Show the progress of a call, and word its errors for Python."""
    call = PythonCall(wishes, ExitStack())
    try:
        with call.stack:
            if not wishes.quiet:
                call.stack.enter_context(ticking(call.progress.log))
            yield call
    except AiosError as fault:
        fault.message = call.reword(fault.message)
        fault.args = (fault.message,)
        raise
    except OSError as error:
        raise fault_of(error) from error
    finally:
        call.tell()


def advise_going_on(call: PythonCall, out: Path, *, is_confidential: bool) -> None:
    """Say what becomes of a job whose call has stopped."""
    if is_cancel_waiting(out, call.access.key.address):
        return
    warn(
        "Repeat the call to go on: nothing is paid twice. What is ordered is still calculated and "
        f"paid, until `cancel=True` or `aios job cancel {shlex.quote(str(out))}` ends it."
    )
    if is_confidential:
        warn(reword(CHECKING_ADVICE))


def in_aios(amount: int) -> Decimal:
    """Convert the chain's units."""
    return Decimal(format_amount(Amount(amount)))
