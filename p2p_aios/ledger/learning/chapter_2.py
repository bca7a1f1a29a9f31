"""Version 2 of `learning`: features, recipes, regression, protection, named contributors, early
ends, sensitive columns, policies, pretrained models, masks, privacy budgets and model records.

Where a rule differs between the versions, it looks at `LearningTask.version`. A task pays for its
model record with `TASK_WEIGHT`, which is far more than the record's bytes.
"""

from dataclasses import replace
from typing import Any, Final

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Rule, Situation, free_if, keep_state, on_state
from p2p_aios.ledger.contracts.policies import weigh_policies
from p2p_aios.ledger.learning.bases import STATEMENTS, accept_bases, check_acceptance, list_bases
from p2p_aios.ledger.learning.blobs import IMPORT_KEEPER
from p2p_aios.ledger.learning.budgets import BUDGETS, get_budget
from p2p_aios.ledger.learning.cancelling import (
    cancel_task,
    check_cancel,
    check_decline,
    decline_seat,
)
from p2p_aios.ledger.learning.chapter import LEARNING, TASK_WEIGHT, require_reached, task_version
from p2p_aios.ledger.learning.mask_groups import SHARES
from p2p_aios.ledger.learning.masked import advertise_keys, check_keys, check_shares, share_seeds
from p2p_aios.ledger.learning.models import (
    MODEL_BYTES,
    MODEL_NAMES,
    MODEL_QUERIES,
    MODELS,
    check_import,
    import_model,
)
from p2p_aios.ledger.learning.records import ROUNDS, TASKS, RoundPhase, round_key
from p2p_aios.ledger.learning.unmasking import check_unmask, unmask_sum
from p2p_aios.types.learning import CancelTask, CommitUpdate, DeclineSeat, SubmitTask
from p2p_aios.types.learning_events import SeatDeclined
from p2p_aios.types.masking import AdvertiseKeys, MaskStep, MaskStepOpened, ShareSeeds, UnmaskSum
from p2p_aios.types.model_records import ImportModel, ModelRecorded
from p2p_aios.types.pretrained import AcceptBases
from p2p_aios.units import Address

ADDED_WEIGHT: Final = weights.RECORD
"""Each step of a round reads more than in version 1: named contributors, and refusals."""
KEYS_WEIGHT: Final = 384
MASK_BYTES: Final = 160
"""What keys and seed add to a seat, and a privacy budget to the state."""
BUDGET_BYTES: Final = 64


def weigh_shares(action: ShareSeeds | UnmaskSum) -> int:
    """The shares of the whole group are written again, and those of UNMASK may be joined."""
    per_byte = 4 if isinstance(action, ShareSeeds) else 14
    return weights.LARGE_RECORD + ADDED_WEIGHT + per_byte * len(action.shares)


def _weigh_more(rule: Rule[Any]) -> Rule[Any]:
    if rule.action is SubmitTask:
        return replace(
            rule,
            weight=lambda task: rule.weight(task) + weigh_policies(task.policies),
            preloads=lambda task: task.policies.preloads if task.policies else (),
        )
    if rule.began is None:
        return rule
    if rule.action is CommitUpdate:
        rule = replace(rule, stores=lambda _, commit: BUDGET_BYTES if commit.budget else 0)
    weight = rule.weight
    return replace(rule, weight=lambda action: weight(action) + ADDED_WEIGHT)


def _mask_rule(
    action: type[Any], step: MaskStep, apply: Any, check: Any, **settings: Any
) -> Rule[Any]:
    def check_step(here: Situation, sender: Address, asked: Any) -> None:
        require_reached(here.state, sender, asked, RoundPhase.COMMIT)
        found = here.state.require(ROUNDS, round_key(asked.task, asked.round))
        if found.step is not None and found.step < step and found.phase < RoundPhase.SETTLED:
            raise Unavailable(
                "round_not_yet", f"round {asked.round} has not reached {step.name} yet", Trait.EARLY
            )
        check(here.state, sender, asked)

    return Rule(
        action,
        apply,
        senders=("site",),
        check=check_step,
        began=task_version,
        priority=32,
        **settings,
    )


def _check_decline(here: Situation, sender: Address, action: DeclineSeat) -> None:
    require_reached(here.state, sender, action, RoundPhase.COMMIT)
    check_decline(here.state, sender, action)


def _check_cancel(here: Situation, sender: Address, action: CancelTask) -> None:
    if here.state.get(TASKS, action.task) is None:
        raise Unavailable("unknown_task", "the task does not exist at this height", Trait.EARLY)
    check_cancel(here.state, sender, action)


LEARNING_2: Final = replace(
    LEARNING,
    version=2,
    schema=2,
    rules=(
        *map(_weigh_more, LEARNING.rules),
        Rule(
            CancelTask,
            cancel_task,
            senders=("researcher",),
            began=task_version,
            check=_check_cancel,
            weight=weights.always(TASK_WEIGHT),
        ),
        Rule(
            DeclineSeat,
            decline_seat,
            senders=("site",),
            began=task_version,
            check=_check_decline,
            priority=32,
            weight=weights.always(weights.LARGE_RECORD + ADDED_WEIGHT),
        ),
        _mask_rule(
            AdvertiseKeys,
            MaskStep.KEYS,
            advertise_keys,
            check_keys,
            stores=lambda _, __: MASK_BYTES,
            weight=weights.always(weights.LARGE_RECORD + ADDED_WEIGHT + KEYS_WEIGHT),
        ),
        _mask_rule(
            ShareSeeds,
            MaskStep.SHARES,
            share_seeds,
            check_shares,
            spends=lambda here, _, shares: here.state.require(TASKS, shares.task).spec.bond,
            weight=weigh_shares,
        ),
        _mask_rule(UnmaskSum, MaskStep.UNMASK, unmask_sum, check_unmask, weight=weigh_shares),
        Rule(
            ImportModel,
            import_model,
            senders=("researcher",),
            check=lambda _, __, action: check_import(action),
            stores=lambda _, __: MODEL_BYTES,
            weight=weights.always(weights.LARGE_RECORD),
        ),
        Rule(
            AcceptBases,
            accept_bases,
            senders=("validator",),
            check=on_state(check_acceptance),
            is_free=free_if(on_state(check_acceptance)),
        ),
    ),
    events=(*LEARNING.events, SeatDeclined, ModelRecorded, MaskStepOpened),
    tables=(*LEARNING.tables, MODELS, MODEL_NAMES, STATEMENTS, SHARES, BUDGETS),
    queries=(*LEARNING.queries, *MODEL_QUERIES, list_bases, get_budget),
    keepers=(*LEARNING.keepers, IMPORT_KEEPER),
    upgrade=keep_state,
)
