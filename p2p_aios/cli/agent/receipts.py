"""`aios verify answer`, and `aios agent dispute`."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.agent.answers import answer_fields, odd_fields, show_value
from p2p_aios.cli.agent.options import ask_hub, hub_option, probe_chain
from p2p_aios.cli.shell.arguments import is_confirmed
from p2p_aios.cli.shell.bases import fetch_base_of
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, describe_sent, send, show_amount
from p2p_aios.cli.shell.verdicts import EXIT_DIFFERENT, tell_trust, tell_verdict, trust_node
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import address_of, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.terminal import say
from p2p_aios.tables.names import quoted
from p2p_aios.types.answers import DisputeStatus, Skill
from p2p_aios.units import format_amount

if TYPE_CHECKING:
    from compute.answers.api import AnswerReceipt
    from compute.sdk.answer_checks import AnswerVerification

ReceiptArgument = Annotated[
    Path, typer.Argument(metavar="RECEIPT", help="A receipt as JSON, or an answer that has one.")
]


def verify_answer(
    file: ReceiptArgument,
    recompute: Annotated[
        bool, typer.Option("--recompute", help="Also calculate the answer again.")
    ] = False,
    model: Annotated[
        Path | None,
        typer.Option(metavar="PATH", help="Use this model folder or file, which needs no node."),
    ] = None,
    hub: Annotated[
        str | None, hub_option("Get the proofs of the model from this hub.", None)
    ] = None,
) -> None:
    """Check the receipt of an answer, and follow it back to the data.

    A whole answer, in any protocol of the hub, must also say what its receipt says. If the agent
    has used tools, each step must follow from the one before. --recompute repeats them all, and the
    answers of other agents. No tool is called. The command shows all that each model has read, and
    the agent behind each step. Lines with ? name what the hub has chosen, or is taken on trust.

    The node must prove the agent and the model. Without a node of that chain, the proofs come from
    a folder with the agent's name, from the receipt, or from --hub. A pretrained model has no
    proofs: --recompute downloads it, unless the hub serves a file or an ONNX graph, which you name
    with --model.
    Status 1 means that the receipt is false, or does not fit the model that you gave, or is no
    receipt. Status 3: its model or another agent's is not to be had, or the proofs need
    --checkpoint.

    \b
    aios verify answer answer.json
    aios verify answer answer.json --recompute
    aios verify answer answer.json --hub http://127.0.0.1:8700
    """
    from compute.sdk.agents import read_receipt, verify_tools

    def check_other(other: "AnswerReceipt") -> "AnswerVerification":
        checks = _check(other, file, recompute, None, None)
        if checks.trusts and checks.is_proven and not current().is_json:
            tell_trust(checks.trusts, other.signed.chain)
        return checks

    receipt = read_receipt(file)
    checks = _check(receipt, file, recompute, model, hub)
    # A false answer of another agent does not cost this one its bond.
    disputable = file if checks.differences and checks.is_recomputed else None
    _tell(receipt, verify_tools(checks, receipt, check_other) if recompute else checks, disputable)


def _check(
    receipt: "AnswerReceipt", file: Path, recompute: bool, model: Path | None, hub: str | None
) -> "AnswerVerification":
    from compute.export.api import is_model_folder
    from compute.sdk import agents
    from compute.sdk.answer_checks import recompute_opened, recompute_pretrained
    from compute.sdk.brought_agents import find_brought, is_brought

    if receipt.claim.base is None or (model and is_model_folder(str(model))):
        proven = ask_hub(hub, lambda client: client.with_proofs(receipt)) if hub else receipt
        return _check_trained(proven, file, recompute, model)
    if is_brought(receipt) and probe_chain() == receipt.signed.chain:
        checks = ask(lambda client: agents.verify_answer(client, receipt), checked=trust_node())
    else:
        checks = agents.verify_answer_offline(receipt)
    if checks.differences or not (recompute or model):
        return checks
    if model is None and checks.agent and (entry := checks.agent.record).spec.bond:
        return recompute_opened(checks, receipt, ask(lambda client: find_brought(client, entry)))
    with open_steps() as show:
        return recompute_pretrained(checks, receipt, model, show)


def _check_trained(
    receipt: "AnswerReceipt", file: Path, recompute: bool, model: Path | None
) -> "AnswerVerification":
    from compute.export.api import load_model
    from compute.sdk import agents
    from compute.sdk.answer_checks import find_changes, source_of
    from compute.sdk.models import fetch_model

    if model is None and not find_changes(receipt):
        if not agents.is_of_study(receipt):
            source_of(receipt)  # One that names no model says so, also without a node.
        elif (model := agents.find_folder(receipt, file)) is None:
            raise Unavailable(
                "model_folder_missing",
                f"only the folder of its study or training has this model, and no "
                f"{quoted(receipt.claim.name)} with these weights is here or beside the receipt; "
                "give it with --model",
            )
    is_online = model is None and probe_chain() == receipt.signed.chain
    folder = model or agents.find_folder(receipt, file)
    if is_online:
        checks = ask(lambda client: agents.verify_answer(client, receipt), checked=trust_node())
    elif folder or find_changes(receipt) or (receipt.proofs and not recompute):
        checks = agents.verify_answer_offline(receipt, folder, current().read_trusted())
    else:
        other = (
            "Without --recompute, its own proofs suffice"
            if receipt.proofs
            else "If its hub serves a folder, --hub URL gets the proofs, but no weights"
        )
        raise Unavailable(
            "node_unreachable",
            f"no node of the receipt's chain answers at {current().rpc}, and its model is not "
            f"here; give --rpc, or the model's folder with --model. {other}",
        )
    if recompute and not checks.differences:
        trained = (
            load_model(folder) if folder else ask(lambda own: fetch_model(own, source_of(receipt)))
        )
        fetch_base_of(trained.features)
        with open_steps() as show:
            show("calculating the answer", 0)
            checks = agents.recompute_answer(checks, receipt, trained)
    return checks


def _tell(receipt: "AnswerReceipt", checks: "AnswerVerification", disputable: Path | None) -> None:
    """disputable: the receipt's file, if its own model has given another answer."""
    from compute.verify.api import draw_trace
    from p2p_aios.cli.agent.origins import further_rows, print_rows, question_rows
    from p2p_aios.cli.shell.console import TextConsole

    if checks.trusts and not current().is_json:
        rows = [(name.replace("_", " "), text) for name, text in _describe(receipt, checks).items()]
        print_rows([*question_rows(checks.origins[0]), *rows, *further_rows(checks.origins)])
        if checks.trace is not None:
            TextConsole().print(draw_trace(checks.trace, {}), soft_wrap=True)
        for note in checks.notes:
            warn(note)
        if checks.unchecked:
            warn(f"not checked in the answer: {', '.join(map(quoted, checks.unchecked))}")
        if checks.odd_values is None:
            warn("not checked: whether the question has odd values; give the folder with --model")
        if checks.is_proven:
            tell_trust(checks.trusts, receipt.signed.chain)
        if disputable and checks.agent and checks.agent.record.bond:
            step = "; give a false step with --step" if receipt.steps else ""
            warn(f"`aios agent dispute {disputable}` takes it to the chain{step}")
        for choice in checks.chosen_by_hub:
            say(f"? chosen by the hub: {choice}")
        for trusted in checks.on_trust:
            say(f"? taken on trust: {trusted}")
    proven = ("agent", "record", "trace", "fairness", "stated")
    result: dict[str, Any] = {
        "verified": checks.is_verified,
        "unproven": list(checks.unproven),
        "differences": list(checks.differences),
        "notes": list(checks.notes),
        "unchecked": list(checks.unchecked),
        "on_trust": list(checks.on_trust),
        "chosen_by_hub": list(checks.chosen_by_hub),
        "origins": [origin.to_json() for origin in checks.origins],
        "odd_values": checks.odd_values,
        "recomputed": checks.is_recomputed,
        "trusts": checks.trusts or None,
        "chain": receipt.signed.chain.hex(),
        "signer": format_address(address_of(receipt.signed.signer)),
        "claim": receipt.to_json()["claim"],
        **{name: (own := getattr(checks, name)) and schema.to_json(own) for name in proven},
    }
    tell_verdict(result, _word_verdict(receipt, checks), checks.differences, checks.unproven)


def _word_verdict(receipt: "AnswerReceipt", checks: "AnswerVerification") -> str:
    again = f"it gives {'each step and ' if receipt.steps else ''}this answer again, to the bit"
    if checks.on_trust:
        again += ", from results of tools that are not proven"
    if checks.chosen_by_hub:
        again += ", given what the hub has chosen"
    last = again if checks.is_recomputed else "--recompute also calculates the answer again"
    agrees = "" if receipt.envelope is None else ", the answer agrees with it"
    model = "proven" if checks.is_proven else "that of the folder"
    if receipt.steps:
        agrees += ", its steps follow from each other"
    if receipt.claim.base is not None:
        model = "the one with that id" if checks.is_recomputed else "only named, not checked"
        model = "the one that the agent has registered" if checks.agent else model
    return f"the receipt is signed{agrees}, and its model is {model}; {last}"


def _describe(receipt: "AnswerReceipt", checks: "AnswerVerification") -> dict[str, str]:
    from compute.export.descriptions import describe_stated, full_name
    from compute.fairness.words import describe_gaps

    claim, view = receipt.claim, checks.agent
    standing = "not registered, so it has no bond" if claim.agent is None else "not checked"
    if view is not None:
        bond = format_amount(view.record.bond)
        standing = f"agent {claim.agent}, {view.status.name.lower()}, with a bond of {bond} AIOS"
    model = full_name(checks.record) if checks.record else "of a task that has left no record"
    if view is not None and view.record.spec.channel and not checks.notes:
        model += f", promoted in dao/{view.record.spec.channel}"
    if checks.trace is None:
        model += f", {describe_stated(checks.stated)}"
    report = checks.fairness
    unmeasured = (
        "its task names no sensitive columns" if checks.trace else "no task has measured it"
    )
    origin = {
        "height": str(claim.height),
        "model": model if checks.is_proven else "that of the folder",
    }
    if claim.base is not None:
        origin = {"model": checks.origins[0].model}
    origin["model_id"] = checks.origins[0].model_id
    if claim.skill is Skill.EMBED and (claim.embedding or claim.base is None):
        from compute.answers.api import FIRST_RULE

        rule = claim.embedding or FIRST_RULE
        length = ", normalised" if rule.normalizes else ""
        origin["pooling"] = f"{rule.pooling.name.lower()} of at most {rule.tokens} tokens{length}"
    return {
        **answer_fields(receipt.output),
        **odd_fields(checks.odd_values or ()),
        **({"further_receipts": str(len(receipt.others))} if receipt.others else {}),
        "made_by": f"an AI: {claim.name} ({standing})",
        "signer": format_address(address_of(receipt.signed.signer)),
        **origin,
        "fairness": describe_gaps(report) if report else unmeasured,
    }


def dispute(
    file: ReceiptArgument,
    signing: Signing,
    yes: Annotated[bool, typer.Option("--yes", help="Make the input public without asking.")] = (
        False
    ),
    step: Annotated[
        int | None, typer.Option(min=1, help="Dispute this call of a tool, and not the answer.")
    ] = None,
) -> None:
    """Take a false receipt to the chain. This makes its input public, for good.

    You pay the validators to calculate the answer again. If it is false, the agent loses its bond,
    and you get half of it. Status 1 means that it has not. Check the receipt first, with
    `aios verify answer --recompute`.

    \b
    aios agent dispute answer.json
    """
    from compute.answers.api import read_steps
    from compute.sdk.agents import quote_dispute, read_receipt, wait_for_dispute

    receipt = read_receipt(file)
    if step is not None:
        if step > len(receipt.steps):
            raise typer.BadParameter(f"this receipt has no step {step}")
        receipt = read_steps(receipt)[step - 1].receipt
    price, bond = ask(lambda client: quote_dispute(client, receipt))
    warn(
        f"A dispute makes this input public, for good: {show_value(receipt.input)}",
        f"It costs {format_amount(price)} AIOS and a fee. If the answer is false, you get half of "
        f"{format_amount(bond)} AIOS.",
    )
    if not yes and not is_confirmed():
        raise Invalid("dispute_unconfirmed", "nothing was sent; --yes agrees to this")
    id, status = send(signing, receipt.dispute)
    sent = describe_sent(id, status) | {"price": show_amount(price)}
    if status is None:
        emit_fields(sent)
        return
    with open_steps() as show:
        show("validators calculate the answer again", 0)
        ended = ask(lambda client: wait_for_dispute(client, id))
    emit_fields(sent | {"verdict": ended.status.name.lower()})
    warn(_ENDINGS[ended.status])
    if ended.status is not DisputeStatus.UPHELD:
        raise typer.Exit(EXIT_DIFFERENT)


_ENDINGS: Final = {
    DisputeStatus.UPHELD: "the answer was false, and the agent has lost its bond",
    DisputeStatus.DISMISSED: "the validators got the same answer",
    DisputeStatus.EXPIRED: "the validators have not agreed in time; perhaps they lack the model",
}
