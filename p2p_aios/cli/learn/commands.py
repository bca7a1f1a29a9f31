"""`aios learn`: the group, and the commands that show tasks."""

from compute.export.descriptions import ending_text, metrics_text
from compute.fairness.words import describe_groups, describe_mitigation
from compute.planning.api import describe_masking, describe_protection
from p2p_aios.cli.learn import files, rounds, submitting
from p2p_aios.cli.learn.sites import ask_private, describe_sites, site_name
from p2p_aios.cli.shell.arguments import AfterOption, IdArgument, checked, parse_id
from p2p_aios.cli.shell.display import emit, emit_fields, print_table, warn
from p2p_aios.cli.shell.plugins import PluginGroup, new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.ledger.api import GetRowOffer, Tasks, TaskView, get_row_offer
from p2p_aios.system.terminal import say
from p2p_aios.types.model import Objective
from p2p_aios.units import Hash, format_amount

app = new_group("Train a model together with others.", PluginGroup)

for command in (files.new, files.features, files.rows, files.base, files.shard, files.example):
    app.command()(command)
app.command("submit")(submitting.submit_task)
app.command()(submitting.cancel)
app.command()(submitting.bases)


@app.command()
def show(id: IdArgument) -> None:
    """Show a task, with its latest model and score, and its best round.

    \b
    aios learn show 3f9c...
    """
    from compute.sdk.following import find_described, list_sites, read_signed

    task, is_private = ask(lambda client: read_signed(client, Hash(id))), ask(ask_private)
    is_regression = task.specification.model.objective is Objective.REGRESSION
    apart = ["best_metrics", "ending", "specification.fairness", "specification.plan.mitigation"]
    # The score counts the likeliest class, not the threshold's.
    has_threshold = any(metric.name == "decided_accuracy" for metric in task.best_metrics)
    if is_regression or has_threshold:
        apart.append("score")
    if is_private:
        apart += ["remaining", *(f"specification.{k}" for k in ("budget", "bond", "contributors"))]
    emit(task, apart=apart)
    if current().is_json:
        return
    model = ask(lambda client: find_described(client, task.specification))
    more = {"best_metrics": metrics_text(task.best_metrics, model), "ending": ending_text(task)}
    more["protection"] = describe_protection(task.specification)
    if is_private:
        more["sites"] = ", ".join(site_name(s.address) for s in task.specification.contributors)
    if (terms := task.specification.fairness) is not None:
        more["groups"] = f"{describe_groups(terms)}; `aios model fairness ID` compares them"
        more["mitigation"] = describe_mitigation(task.specification.plan.mitigation)
    emit_fields({name: text for name, text in more.items() if text})
    for line in describe_masking(task.specification):
        say(line)
    for line in describe_sites(ask(lambda client: list_sites(client, task))):
        say(line)
    submitting.tell_trust(task.specification, is_private)
    if task.score is None:
        warn("no round is settled yet: this is still the base model")


@app.command()
def offer(id: IdArgument) -> None:
    """Show an offer of secret test rows: their number, their price, and how many are used.

    \b
    aios learn offer 3f9c...
    """
    emit(ask(lambda client: client.read(get_row_offer, GetRowOffer(Hash(id)))))


@app.command("list")
def list_all(
    after: AfterOption = None,
) -> None:
    """List learning tasks, at most 100 at a time.

    \b
    aios learn list
    """
    last = None if after is None else checked(parse_id)(after)
    tasks = ask(lambda client: client.tasks(last))
    if current().is_json:
        emit(tasks, Tasks)
        return
    columns = ("id", "name", "round", "rounds", "phase", "finished", "remaining", "best")
    print_table(columns, [_task_row(task) for task in tasks])


def _task_row(task: TaskView) -> tuple[str, ...]:
    finished = "yes" + (f": {task.ending}" if task.ending else "") if task.is_finished else "no"
    return (
        task.id.hex(),
        task.specification.name or "-",
        str(task.round),
        str(task.specification.rounds),
        task.phase.name.lower(),
        finished,
        f"{format_amount(task.remaining)} AIOS",
        metrics_text(task.best_metrics, task.specification.model) or "-",
    )


for command in (rounds.rounds, rounds.follow, rounds.plot, rounds.why):
    app.command()(command)
