"""What was chosen for a task, in lines for people. Each names the option that changes it."""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from compute.features.fit import FittedFeatures
from compute.features.summary import describe_column, describe_revealed
from compute.planning.protection import describe_protection
from compute.planning.wishes import TaskWishes
from compute.privacy.consent import Consent
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import count_parameters
from p2p_aios.units import FIXED_ONE, format_amount

_PLURALS: Final = {"category": "categories", "numbers": "arrays"}


def describe_features(fitted: FittedFeatures) -> Iterator[str]:
    document = fitted.document
    goal, values = describe_column(document.label)
    yield f"goal: {goal} of {quoted(document.label.name)}: {values} (--goal)"
    kinds = Counter(describe_column(column)[0] for column in document.features)
    counted = ", ".join(
        f"{count:,} {kind if count == 1 else _PLURALS.get(kind, kind + 's')}"
        for kind, count in kinds.items()
    )
    counted = "an array" if "numbers" in kinds else counted
    yield f"columns: {counted}, as {document.width:,} inputs (--kind COLUMN=KIND)"
    for why in dict.fromkeys(fitted.left_out.values()):
        names = [name for name, reason in fitted.left_out.items() if reason == why]
        yield f"left out: {listed(names)}: {why} (--kind)"
    yield f"public: the features reveal {describe_revealed(document)} (--category-rows)"


def describe_task(task: SubmitTask, wishes: TaskWishes, rows_min: int) -> Iterator[str]:
    """rows_min: of the smallest contributor."""
    model, plan = task.model, task.plan
    shape = f"{wishes.module or model.kind.name.lower()} {'-'.join(map(str, model.layers))}"
    yield f"model: {shape}, {count_parameters(model):,} parameters (--model, --hidden, --module)"
    extras = {"momentum": plan.momentum, "weight decay": plan.weight_decay}
    more = "".join(f", {name} {value / FIXED_ONE:g}" for name, value in extras.items() if value)
    yield (
        f"optimizer: {plan.optimizer.name.lower()}, rate {plan.learning_rate / FIXED_ONE:g}{more}, "
        f"{plan.schedule.name.lower()} schedule (--optimizer, --rate, --schedule)"
    )
    yield f"in a round: epochs {plan.epochs}, batch {plan.batch} (--epochs, --batch)"
    is_early = 0 < task.patience < task.rounds - 1
    early = f", or until {task.patience} in a row bring nothing" if is_early else ""
    yield f"rounds: {task.rounds}{early} (--rounds, --patience)"
    yield f"protection: {describe_protection(task)} (--protection)"
    yield f"aggregation: {task.aggregation.rule.name.lower()} (--aggregation)"
    yield f"budget: {format_amount(task.budget)} AIOS (--budget)"
    yield f"name: {task.name} (--name)"
    if task.protection is None or task.protection.clip:
        try:
            Consent().check_steps(plan, rows_min, is_protected=True)
            Consent().check_passes(plan, is_protected=True)
        except Invalid as fault:
            yield f"warning: a contributor with the usual limits will say: {fault.message}"
