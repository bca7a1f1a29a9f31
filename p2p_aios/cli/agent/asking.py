"""`aios agent ask`, and `aios agent receipt`."""

import json
import os
import sys
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.agent.options import (
    HUB_DEFAULT,
    AgentArgument,
    ask_hub,
    hub_option,
    is_pretrained_name,
    look_up,
    probe_chain,
)
from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, unlock
from p2p_aios.cli.shell.display import emit_fields, emit_json, show_growing, warn
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec.cid import format_cid
from p2p_aios.documents import FileMalformed, parse_json
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.files import open_result
from p2p_aios.system.terminal import say
from p2p_aios.types.answers import INPUT_BYTES_MAX

if TYPE_CHECKING:
    from compute.sdk.agents import VoucherPurse
    from compute.sdk.hub_client import HubClient, HubReply
    from p2p_aios.ledger.api import AgentRecord
    from p2p_aios.sdk import Client

MessageArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="[MESSAGE]",
        help="A text, a row as JSON, or items with commas. `-` reads the standard input.",
    ),
]
PairsOption = Annotated[
    list[str] | None,
    typer.Option("--set", "-s", metavar="NAME=VALUE", help="A feature, or an option like top."),
]
SkillOption = Annotated[str | None, typer.Option(help="Another skill, such as embed.")]


def ask_agent(
    agent: AgentArgument,
    message: MessageArgument = None,
    pairs: PairsOption = None,
    skill: SkillOption = None,
    image: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Ask about this image. Only resized pixels are sent."),
    ] = None,
    receipt: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Save the receipt. It has the question.")
    ] = None,
    hub: Annotated[
        str | None,
        hub_option(f"Default: the agent's endpoint on the chain, or else {HUB_DEFAULT}."),
    ] = None,
    write_off: Annotated[
        bool, typer.Option("--write-off", help="Pay on, although a paid answer is missing.")
    ] = False,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """Ask an agent. If it costs something, your deposit pays.

    If the hub needs an API key, put it into $AIOS_API_KEY, and name the hub with --hub.

    \b
    aios agent ask intents "My card has not arrived" --receipt answer.json
    aios agent ask income -s age=39 -s hours=40 -s education=Masters
    aios agent ask shop "1008, 1034" -s top=3
    aios agent ask ranker -s query="lost card" -s document="How to block a card"
    aios agent ask leaves --image photo.jpg
    """
    from compute.sdk.agents import HubClient, open_purse

    if (message is None and not pairs) == (image is None):
        raise typer.BadParameter("give a message, or features with --set, or else an --image")
    text, arguments = _read_message(message), _read_pairs(pairs or [])
    entry = None if is_pretrained_name(agent) else _find_entry(agent, hub)
    name = entry.spec.name if entry else agent if "/" in agent else agent.lower()
    url = hub or (HUB_DEFAULT if entry is None else entry.spec.listing.endpoint)

    async def run(client: "Client") -> tuple["HubReply", str]:
        async def find_purse(number: int) -> "VoucherPurse":
            if entry is not None and number != entry.number:
                raise Unavailable("hub_faulty", f"the hub wants your voucher for agent {number}")
            return await open_purse(client, unlock(key, passphrase_file), number, current().home)

        async with HubClient(url, _api_key_for(url, hub)) as caller:
            more: dict[str, Any] = {"skill": skill, "writes_off": write_off}
            asked = arguments if image is None else await caller.read_image(name, image)
            with show_growing() as listeners:
                more |= listeners
                answer = await caller.ask(name, text, asked, purse=find_purse, **more)
            answer = await caller.add_proofs(answer) if receipt else answer
            return answer, await _describe_threshold(caller, answer)

    # Opened first: a paid answer must not be lost for a wrong path.
    with open_result(receipt, is_private=True) if receipt else nullcontext() as file:
        answer, threshold = ask(run)
        if file is not None:
            file.write(json.dumps(answer.receipt.to_json(), indent=1).encode() + b"\n")
    _show(answer, entry, arguments, threshold)


def fetch_receipt(
    answer: Annotated[
        str,
        typer.Argument(
            metavar="ID", help="The id of the answer. With a question: the agent's name."
        ),
    ],
    message: MessageArgument = None,
    pairs: PairsOption = None,
    skill: SkillOption = None,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", metavar="FILE", help="Default: print it.")
    ] = None,
    hub: Annotated[str | None, hub_option(f"Default: {HUB_DEFAULT}.")] = None,
) -> None:
    """Get the receipt of a recent answer from its hub, if your client has dropped it.

    Put the API key of that call into $AIOS_API_KEY. Without an id, repeat the question as for
    `aios agent ask`. Nothing is calculated or paid.

    \b
    aios agent receipt chatcmpl-4f0c9a1e6b7d42c8a35e19d07b6c2f81 -o answer.json
    aios agent receipt intents "Lost card" --skill embed -o answer.json
    """
    url, question = hub or HUB_DEFAULT, (_read_message(message), _read_pairs(pairs or []))
    if any(question):
        receipt = ask_hub(url, lambda client: client.find_receipt(answer, *question, skill=skill))
    else:
        receipt = ask_hub(url, lambda client: client.fetch_receipt(answer))
    kept = receipt.envelope or receipt.to_json()
    if out is None:
        emit_json(kept)
        return
    with open_result(out, is_private=True) as file:
        file.write(json.dumps(kept, indent=1).encode() + b"\n")
    emit_fields({"receipts": len(receipt.batch), "file": str(out)})


def _api_key_for(url: str, hub: str | None) -> str | None:
    """Anybody can register an agent, and name an endpoint that collects keys."""
    return os.environ.get("AIOS_API_KEY") if hub or url == HUB_DEFAULT else None


async def _describe_threshold(caller: "HubClient", answer: "HubReply") -> str:
    """Words that follow a decision. No fault of the hub may lose the answer here."""
    claim = answer.receipt.claim
    if "classes" in answer.output and not current().is_json:
        with suppress(Invalid, Unavailable, LookupError, TypeError):
            agent = await caller.describe(claim.name)
            rule = agent["decision_rule"]
            if rule["threshold"] and agent["weights"] == format_cid(claim.weights):
                return (
                    f" (threshold: '{rule['positive']}' from a probability of {rule['threshold']})"
                )
    return ""


def _find_entry(text: str, hub: str | None) -> "AgentRecord | None":
    """A bare name means an agent of the hub that is given, or one that runs here unregistered."""
    is_bare = "/" not in text and not text.isdecimal()
    if is_bare and (hub or _is_served_here(text) or probe_chain() is None):
        return None
    from p2p_aios.ledger.api import AgentStatus, check_serving

    try:
        view = ask(lambda client: look_up(client, text))
    except Invalid as fault:
        if is_bare and fault.has(Trait.ABSENT):
            fault.message += ". For one that is not registered, name its hub with --hub"
        raise
    check_serving(view.record)
    if view.status is AgentStatus.DEAD:
        warn(f"agent {view.record.number} has stopped renewing its entry")
    return view.record


def _is_served_here(name: str) -> bool:
    try:
        return ask_hub(HUB_DEFAULT, lambda hub: hub.describe(name.lower())).get("agent") is None
    except Invalid, Unavailable:
        return False


def _read_message(message: str | None) -> str | None:
    if message != "-":
        return message
    # One byte more than a hub takes, which then says so.
    return sys.stdin.buffer.read(4 * INPUT_BYTES_MAX + 1).decode("utf-8-sig", "replace").strip()


def _read_pairs(pairs: list[str]) -> dict[str, Any]:
    """A value is JSON if it can be, and otherwise a text."""
    arguments: dict[str, Any] = {}
    for name, sign, value in (pair.partition("=") for pair in pairs):
        if not sign or name in arguments:
            raise typer.BadParameter("--set takes NAME=VALUE, and each name once")
        try:
            arguments[name] = parse_json(value, float)
        except FileMalformed:
            arguments[name] = value
    return arguments


def _show(
    answer: "HubReply", entry: "AgentRecord | None", arguments: dict[str, Any], threshold: str
) -> None:
    from compute.sdk.brought_agents import list_uncovered
    from p2p_aios.cli.agent.answers import answer_fields, call_fields, odd_fields
    from p2p_aios.tables.names import column_key, listed

    if "text" in answer.output and not current().is_json:
        say()  # Ends the streamed text, before any warning.
    signed = answer.receipt.signed
    if entry and (signed.claim.agent, signed.signer) != (entry.number, entry.spec.public_key):
        warn(f"warning: agent {entry.number} has not signed this answer; no bond is behind it")
    elif entry:
        for note in list_uncovered(entry, answer.receipt):
            warn(note)
    used = {*map(column_key, answer.receipt.input), "seed"}
    if "tools" in answer.receipt.input:  # A receipt leaves out their defaults.
        used |= {column_key("tool_choice"), column_key("parallel_tool_calls")}
    if unused := [name for name in arguments if column_key(name) not in used]:
        warn(f"the model does not use {listed(unused)}")
    if current().is_json:
        receipt = replace(answer.receipt, proofs=None).to_json()
        remarks = {"odd_values": list(answer.odd_values), "schema_narrowed": answer.schema_narrowed}
        whole = {"output": answer.output, "fairness": answer.fairness, "receipt": receipt}
        emit_json(whole | {name: remark for name, remark in remarks.items() if remark})
    elif "text" in answer.output:
        if calls := call_fields(answer.output):
            emit_fields(calls)
        if answer.output.get("finish_reason") == "length":
            warn("the answer was cut: see --set max_tokens=N")
        if answer.schema_narrowed:
            warn(answer.schema_narrowed)
    else:
        fields = answer_fields(answer.output, answer.fairness)
        if "decision" in fields:
            fields["decision"] += threshold
        emit_fields(fields | odd_fields(answer.odd_values))
