"""Agents: register them, ask them, pay them, and check or dispute their answers.

`compute.hub` serves them. docs/services/agents.md has examples.
"""

import re
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from compute.answers.api import (
    OpenedModel,
    check_disputable,
    kind_of,
    recognize_format,
    schemas_of,
    skills_of,
)
from compute.answers.receipts import AnswerReceipt, parse_receipt, read_receipt
from compute.answers.skills import canonical, encode_input
from compute.engines import DEFAULT_FORMAT
from compute.export.api import TrainedModel
from compute.export.manifest import is_model_folder, read_manifest
from compute.planning.api import OnWarning, log
from compute.sdk.answer_checks import recompute_answer, verify_answer, verify_answer_offline
from compute.sdk.brought_agents import check_brought, open_brought, publish_model
from compute.sdk.hub_client import HubClient
from compute.sdk.learning import check_accepted, share_accepting
from compute.sdk.models import fetch_model
from compute.sdk.naming import OwnKeys, channel_in, find_model
from compute.sdk.step_checks import verify_tools
from compute.sdk.vouchers import VoucherPurse as VoucherPurse
from compute.sdk.vouchers import open_purse
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair, format_address, parse_address
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.agents import queries
from p2p_aios.ledger.agents.disputes import check_bonded, disputable_bytes, dispute_price, no_bond
from p2p_aios.ledger.agents.queries import AgentView
from p2p_aios.ledger.agents.records import NAME, Dispute
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import require_chapter, require_newest
from p2p_aios.types.agents import AgentListing, RegisterAgent
from p2p_aios.types.answers import LONG_INPUT_BYTES_MAX
from p2p_aios.types.model_records import check_name
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Address, Amount, Hash

__all__ = [
    "HubClient", "draft_agent", "find_agent", "list_agents", "open_purse",
    "parse_receipt", "publish_model", "quote_dispute", "read_receipt", "recompute_answer",
    "verify_answer", "verify_answer_offline", "verify_tools",
]  # fmt: skip

SEARCHED_MAX: Final = 2000
"""Only so many of the newest agents are searched for the name of somebody else."""
POLL_S: Final = 0.5
NOTHING: Final = Amount(0)


def listing_of(model: TrainedModel | OpenedModel, endpoint: str) -> AgentListing:
    """Raises Invalid(`url_malformed`)."""
    skills = skills_of(model)
    return AgentListing(parse_url(endpoint), kind_of(skills), sha256(canonical(schemas_of(skills))))


def name_after(text: str) -> str:
    """A valid name that is like that of a folder."""
    name = re.sub(r"[^a-z0-9]{2,}|[^a-z0-9._]", "-", text.lower())[:58].strip("._-")
    return name if re.search("[a-z]", name) else f"model-{name}".rstrip("-")


async def draft_agent(
    client: Client,
    key: KeyPair,
    model: str,
    endpoint: str,
    *,
    name: str | None = None,
    price: Amount = NOTHING,
    bond: Amount = NOTHING,
    owner: OwnKeys | None = None,
    on_warning: OnWarning = log.warning,
) -> RegisterAgent:
    """The action that registers an agent. model: as for `find_model`; a channel is followed.

    It can also be an ONNX model. For a bond, call `publish_model` before you send the action.

    Raises Invalid: `name_malformed`, `base_not_accepted`, `answer_undisputable`, `unknown_model`,
    and as `require_newest`, `find_model`, `fetch_model` and `check_brought`.
    """
    format = None if is_model_folder(model) else recognize_format(model)
    opened = None if format in (None, DEFAULT_FORMAT) else open_brought(model)
    await require_newest(client, "an agent", NAME, "learning")
    if opened is not None:
        path = Path(model)
        check_name(name := name or name_after(path.stem if path.is_file() else path.resolve().name))
        brought, listing = await check_brought(client, opened, bond), listing_of(opened, endpoint)
        return RegisterAgent(name, None, None, price, bond, key.public_key, listing, brought)
    record = await find_model(client, model, owner or key.address, on_warning=on_warning)
    channel = channel_in(model)
    own = name_after(Path(model).resolve().name) if is_model_folder(model) else record.name
    name = name or channel or own
    check_name(name)
    if bond:
        check_accepted(record, await share_accepting(client, record), "a bond")
    trained = await fetch_model(client, record.number)
    if bond:
        check_disputable(trained, disputable_bytes(await client.params()))
    listing = listing_of(trained, endpoint)
    number = None if channel else record.number
    return RegisterAgent(name, number, channel, price, bond, key.public_key, listing)


async def quote_dispute(client: Client, receipt: AnswerReceipt) -> tuple[Amount, Amount]:
    """The most that `receipt.dispute` costs, and the bond at stake. No node sees the input.

    Raises Invalid: `receipt_forged`, `receipt_malformed`, `agent_unbonded`, `unknown_agent`,
    `question_too_large`.
    """
    if receipt.others:
        raise Invalid("receipt_malformed", "this answer has several receipts; give the false one")
    if receipt.claim.base is not None and receipt.claim.agent is None:
        raise no_bond(None)
    claim, (chain, _) = receipt.claim, await client.chain()
    forgeries = receipt.find_forgeries()
    if forgeries or chain != receipt.signed.chain:
        why = forgeries[0] if forgeries else "it is of another chain"
        raise Invalid("receipt_forged", f"this receipt cannot be disputed: {why}")
    if claim.agent is None:
        raise no_bond(None)
    view = await client.read(queries.get_agent, queries.GetAgent(claim.agent))
    check_bonded(view.record, view.height + 1)
    if view.record.spec.public_key != receipt.signed.signer:
        raise Invalid("receipt_forged", f"agent {claim.agent} has not signed this receipt")
    encode_input(receipt.input, LONG_INPUT_BYTES_MAX)  # Large images fit no transaction.
    await require_chapter(client, NAME, receipt.chapter_version, "a dispute of this answer")
    if (brought := view.record.spec.brought) is not None:
        return dispute_price(await client.params(), brought), view.record.bond
    model = None
    with suppress(Invalid):
        model = await find_model(client, str(view.record.spec.model or claim.model or 0))
    return dispute_price(await client.params(), model, receipt.dispute), view.record.bond


async def list_agents(
    client: Client, count: int = PAGE_MAX, before: int | None = None
) -> list[AgentView]:
    """At most so many agents, the newest first. before: only those with lower numbers."""
    views: list[AgentView] = []
    while len(views) < count and before != 1:
        asked = queries.ListAgents(before, min(PAGE_MAX, count - len(views)))
        views += (page := await client.read(queries.list_agents, asked))
        before = page[-1].record.number if page else 1
    return views


async def find_agent(
    client: Client, text: str, owners: Collection[Address] = (), on_warning: OnWarning = log.warning
) -> AgentView:
    """The agent of a number, `ADDRESS/NAME`, or a name. owners: whose names go first.

    Raises Invalid: `unknown_agent`, `agent_ambiguous`, `address_malformed`.
    """
    await require_chapter(client, NAME, 1, "an agent")
    if text.isascii() and text.isdecimal() and 0 < len(text.lstrip("0")) < 16:
        return await client.read(queries.get_agent, queries.GetAgent(int(text)))
    named, slash, name = text.lower().rpartition("/")
    for owner in [parse_address(named)] if slash else owners:
        if view := await find_owned(client, owner, name):
            return view
    views = [] if slash else await list_agents(client, SEARCHED_MAX)
    alike = [view for view in views if view.record.spec.name == name]
    alike = [view for view in alike if not view.record.has_ended] or alike[:1]
    if not alike:
        why = "there is no agent with this name; `aios agent list` shows those of the chain"
        raise Invalid("unknown_agent", why, Trait.ABSENT)
    if len(alike) > 1 or len(views) == SEARCHED_MAX:
        numbers = ", ".join(str(view.record.number) for view in alike[:5])
        raise Invalid("agent_ambiguous", f"others use the name {name}; choose a number: {numbers}")
    on_warning(f"the agent {name} belongs to {format_address(alike[0].record.owner)}")
    return alike[0]


async def find_owned(client: Client, owner: Address, name: str) -> AgentView | None:
    with suppress(Invalid):
        check_name(name)
        return await client.read(queries.find_agent, queries.FindAgent(owner, name))
    return None


def is_of_study(receipt: AnswerReceipt) -> bool:
    """Whether it names only weights, as when a hub serves the folder of a study or a training."""
    claim = receipt.claim
    return (claim.agent, claim.model, claim.task, claim.base) == (None, None, None, None)


def find_folder(receipt: AnswerReceipt, file: Path) -> Path | None:
    """Find a folder with the name of the agent and with its weights, here or beside the receipt."""
    claim = receipt.claim
    for folder in (own for place in (Path(), file.parent) for own in sorted(place.glob("*/"))):
        if name_after(folder.name) == claim.name and is_model_folder(str(folder)):
            manifest = read_manifest(folder)
            is_same = (manifest.chain, manifest.best.cid) == (receipt.signed.chain, claim.weights)
            # A folder without a source proves no record, so only the user may choose it for one.
            if is_same and (is_of_study(receipt) or manifest.source):
                return folder
    return None


async def wait_for_dispute(client: Client, id: Hash) -> Dispute:
    """Wait for a verdict. The chain ends every dispute."""
    while (case := await client.read(queries.get_dispute, queries.GetDispute(id))).is_open:
        await trio.sleep(POLL_S)
    return case
