"""Checks the receipts of the other agents that an agent has used as its tools."""

from collections.abc import Callable
from dataclasses import replace

from compute.answers.api import AnswerReceipt, is_transformer, read_steps
from compute.sdk.answer_checks import AnswerVerification, describe_trusted
from compute.sdk.answer_origins import read_origin
from p2p_aios.errors import Invalid, Unavailable


def verify_tools(
    verification: AnswerVerification,
    receipt: AnswerReceipt,
    verify: Callable[[AnswerReceipt], AnswerVerification],
) -> AnswerVerification:
    """Check the other agents, too. A result leaves `on_trust` only if it was calculated again.

    verify: checks another agent's receipt. If it raises, as without the model, that is said.
    """
    if verification.differences or not receipt.steps:
        return verification
    differences, notes, on_trust = list[str](), list(verification.notes), list[str]()
    origin, *others = verification.origins or (read_origin(receipt),)
    steps, unproven = list(origin.steps), list(verification.unproven)
    for number, step in enumerate(read_steps(receipt), 1):
        trusted, place = describe_trusted(number, step), f"step {number}, in the other agent"
        if step.answer is None:
            on_trust.append(trusted)
            continue
        try:
            inner = verify_tools(verify(step.answer), step.answer, verify)
        except (Invalid, Unavailable) as fault:
            need = "a node of that agent's chain, or its model folder here or beside the receipt"
            if (base := step.answer.claim.base) is not None and not is_transformer(base):
                need = "a check of that agent's own receipt, with its file as --model"
            elif base is not None and not base.name:
                need = "the folder or GGUF file of that agent's model in AIOS_BASES"
            on_trust.append(f"{trusted} ({fault.code}); it needs {need}")
            unproven.append(f"{place}: the check needs {need}")
            continue
        if inner.origins:
            steps[number - 1] = replace(steps[number - 1], answer=inner.origins[0])
        if not inner.is_recomputed:
            on_trust.append(trusted)
        if "tools" in step.answer.input and not step.answer.steps:
            notes.append(f"{place}: its model has read tools, and nothing shows who offered them")
        if inner.odd_values:
            odd = ", ".join(own["feature"] for own in inner.odd_values)
            notes.append(f"{place}: the question has odd values for {odd}")
        differences += [f"{place}: {why}" for why in inner.differences]
        unproven += [f"{place}: {gap}" for gap in inner.unproven]
        notes += [f"{place}: {note}" for note in inner.notes]
        on_trust += [f"{place}: {result}" for result in inner.on_trust]
    return replace(
        verification,
        differences=tuple(differences),
        notes=tuple(notes),
        on_trust=tuple(on_trust),
        unproven=tuple(unproven),
        origins=(replace(origin, steps=tuple(steps)), *others),
    )
