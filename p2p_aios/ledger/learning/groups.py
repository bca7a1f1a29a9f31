"""Checks the sensitive columns of a task, and its mitigation."""

from p2p_aios.errors import Invalid
from p2p_aios.types.fairness import SEATS_MAX, check_terms, count_groups
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelKind, Objective, count_classes, is_opaque, pretrained_of


def check_fairness(task: SubmitTask) -> None:
    """Raises Invalid: `groups_malformed`, `mitigation_impossible`."""
    terms, model, mitigation = task.fairness, task.model, task.plan.mitigation
    if terms is not None:
        check_terms(terms, model.objective is Objective.REGRESSION)
        if model.objective is Objective.CHAT:
            raise Invalid("groups_malformed", "a chat makes no decisions that groups could compare")
        if task.features is None:
            raise Invalid("groups_malformed", "a task with sensitive columns needs features")
        if task.seats > SEATS_MAX:
            raise Invalid(
                "groups_malformed", f"a task with sensitive columns has at most {SEATS_MAX} seats"
            )
    if mitigation is None:
        return
    if terms is None:
        why = "it needs sensitive columns, such as --group sex"
    elif model.objective is Objective.REGRESSION:
        why = "only a classification can have one, and no regression"
    elif mitigation.positive >= count_classes(model):
        why = "the model does not have its positive class"
    elif len(mitigation.weights) not in (0, count_groups(terms.columns)):
        why = "reweighing needs weights for each group"
    elif pretrained_of(model) is not None:
        why = "the fine-tuning of a pretrained model has none"
    elif model.kind is ModelKind.TORCH:
        why = 'a PyTorch module needs kind = "recipe" for it'
    elif mitigation.penalty and is_opaque(model):
        why = "a PyTorch module can have reweighing, but no penalty"
    else:
        return
    raise Invalid("mitigation_impossible", f"this task cannot have this mitigation: {why}")
