"""`aios job submit KIND`: submits a job, with arguments that people can write."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.job.inputs import Shape, find_subject
from p2p_aios.cli.job.result import tell_result
from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.files import NamedBlob
from p2p_aios.cli.shell.model_options import parse_choice
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, deliver, submit
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.scales import PARAMETER_ONE, RATE_ONE, parse_scaled
from p2p_aios.system.terminal import warn
from p2p_aios.types.aggregation import (
    DEFAULT_AGGREGATION,
    Aggregation,
    AggregationRule,
    check_aggregation,
)
from p2p_aios.types.compute import (
    AggregateArguments,
    EvaluateArguments,
    JobKind,
    SubmitJob,
    TrainArguments,
)
from p2p_aios.types.model import TrainingPlan
from p2p_aios.units import parse_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

app = new_group("Submit a job. Its id is the id of the transaction.")
PLAN: Final = TrainingPlan(epochs=1, batch=32, learning_rate=RATE_ONE // 10)
UPDATE_LIMIT: Final = 8 * PARAMETER_ONE


@dataclass(frozen=True, slots=True)
class JobTerms:
    """Payment and time limit of a job, whether to wait for it, and the consent to publish."""

    HEADING = "The order"
    payment: Annotated[
        str,
        typer.Option(
            metavar="AMOUNT", help="Payment in AIOS. The chain holds it until the job is done."
        ),
    ] = "1"
    surcharge: Annotated[
        str,
        typer.Option(
            metavar="AMOUNT",
            help="Further AIOS, for the reserve of the network. The worker earns Pash for them.",
        ),
    ] = "0"
    window_blocks: Annotated[
        int,
        typer.Option(
            "--window",
            metavar="BLOCKS",
            min=1,
            help="Time limit for a worker. Up to three workers try.",
        ),
    ] = 120
    is_waited: Annotated[
        bool, typer.Option("--wait", "-w", help="Wait for the job's output, also beyond --timeout.")
    ] = False
    is_public: Annotated[
        bool, typer.Option("--public", help="Let everybody read the files. Needed to name any.")
    ] = False


@app.command()
@spread
def evaluate(
    shape: Shape,
    terms: JobTerms,
    signing: Signing,
    model: Annotated[
        str | None, typer.Argument(metavar="MODEL", help="Model to score: a file or a CID.")
    ] = None,
    shard: Annotated[
        str | None, typer.Argument(metavar="SHARD", help="Rows with labels: a file or a CID.")
    ] = None,
) -> None:
    """Calculate the score of a model on a shard.

    \b
    aios job submit evaluate base.bin test.bin --layers 64,64,10 --public --wait
    aios job submit evaluate --task 3f9c... --wait
    """
    subject = find_subject(shape)
    inputs = [subject.model(model, "MODEL"), subject.shard(shard, "SHARD")]
    _order(JobKind.EVALUATE, inputs, EvaluateArguments(subject.spec), terms, signing)


@app.command()
@spread
def train(
    shape: Shape,
    terms: JobTerms,
    signing: Signing,
    base: Annotated[
        str | None, typer.Argument(metavar="BASE", help="Model to start from: a file or a CID.")
    ] = None,
    epochs: Annotated[
        int | None, typer.Option(min=1, help="Passes over the data of the worker. Default: 1.")
    ] = None,
    batch: Annotated[int | None, typer.Option(min=1, help="Rows per step. Default: 32.")] = None,
    learning_rate: Annotated[
        str | None, typer.Option(metavar="NUMBER", help="Default: 0.1.")
    ] = None,
) -> None:
    """Train a model on the data of a worker. The output is an update to the base model.

    \b
    aios job submit train base.bin --layers 64,64,10 --epochs 2 --public --wait
    """
    subject = find_subject(shape)
    plan = subject.specification.plan if subject.specification else PLAN
    rate = plan.learning_rate
    if learning_rate is not None:
        rate = checked(parse_scaled)(learning_rate, RATE_ONE, "--learning-rate")
    plan = TrainingPlan(epochs or plan.epochs, batch or plan.batch, rate)
    inputs = [subject.model(base, "BASE")]
    _order(JobKind.TRAIN, inputs, TrainArguments(subject.spec, plan), terms, signing)


@app.command()
@spread
def aggregate(
    updates: Annotated[list[str], typer.Argument(metavar="UPDATE", help="Updates: files or CIDs.")],
    shape: Shape,
    terms: JobTerms,
    signing: Signing,
    base: Annotated[
        str | None, typer.Option("--base", metavar="MODEL", help="Base model: a file or a CID.")
    ] = None,
    rule: Annotated[
        str | None, typer.Option(metavar="NAME", help="How to combine them, e.g. median.")
    ] = None,
    hostile: Annotated[
        int, typer.Option(min=0, max=127, help="With --rule: assumed number of hostile updates.")
    ] = 0,
    update_limit: Annotated[
        str | None,
        typer.Option(metavar="NUMBER", help="Largest change of a parameter. Default: 8."),
    ] = None,
) -> None:
    """Combine several updates, and add them to a base model (eq. 7). The output is the new model.

    \b
    aios job submit aggregate a.bin b.bin --base base.bin --layers 64,64,10 --public --wait
    """
    subject = find_subject(shape)
    like = subject.specification
    chosen, limit = DEFAULT_AGGREGATION, UPDATE_LIMIT
    if like is not None:
        chosen, limit = like.aggregation, like.update_limit
    if rule is not None:
        chosen = Aggregation(checked(parse_choice)(AggregationRule, rule), hostile=hostile)
    checked(check_aggregation)(chosen, len(updates))
    if update_limit is not None:
        limit = checked(parse_scaled)(update_limit, PARAMETER_ONE, "--update-limit")
    inputs = [subject.model(base, "--base")]
    inputs += [subject.parameters(update, "UPDATE") for update in updates]
    arguments = AggregateArguments(subject.spec, chosen, limit)
    _order(JobKind.AGGREGATE, inputs, arguments, terms, signing)


def _order(
    kind: JobKind, inputs: Sequence[NamedBlob], arguments: Any, terms: JobTerms, signing: Signing
) -> None:
    from compute.sdk.jobs import describe_loss, require_taker

    if terms.is_waited and signing.no_wait:
        raise typer.BadParameter("--wait and --no-wait contradict each other")
    cids = tuple(blob.cid for blob in inputs)
    payment = checked(parse_amount)(terms.payment)
    surcharge = checked(parse_amount)(terms.surcharge)
    job = SubmitJob(kind, cids, schema.encode(arguments), payment, terms.window_blocks, surcharge)
    # The schema checks all limits, so a mistake is found before anything is sent.
    schema.decode(type(arguments), job.arguments)
    schema.decode(SubmitJob, schema.encode(job))
    uploads = [blob.data for blob in inputs if blob.data is not None]
    if uploads and not terms.is_public:
        raise Invalid(
            "confidential_unsupported",
            "such a job cannot be confidential, so nothing was sent; if everybody may read its "
            "files, give --public",
        )
    ask(partial(require_taker, job=job, account=signing.address))
    if terms.payment != JobTerms().payment and (loss := ask(partial(describe_loss, job=job))):
        warn(f"note: {loss}; raise --payment")
    if terms.is_waited:
        _see_through(job, uploads, signing)
    else:
        submit(signing, job, uploads)


def _see_through(job: SubmitJob, uploads: Sequence[bytes], signing: Signing) -> None:
    """Submit a job, wait for its receipt, and show the output."""
    # Imported here: help and completion of this group need no client.
    from compute.sdk.jobs import longest_s, wait_for_output
    from p2p_aios.ledger.api import JobView
    from p2p_aios.sdk.client import require_success

    signer = signing.unlock()

    async def run(client: "Client") -> tuple[JobView, bytes]:
        id = await deliver(client, signer, job, signing.fee, uploads)
        # Print the id early, and not as part of the result: the user may interrupt the wait.
        warn(f"job {id.hex()}")
        require_success(await client.wait(id, signing.timeout_s))
        return await wait_for_output(client, id, longest_s(job.window_blocks))

    tell_result(*ask(run))
