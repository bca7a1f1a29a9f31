"""The ONNX models that agents bring: publish them, find them, and say what is covered."""

from compute.answers.api import (
    AGENT_FORMAT,
    AnswerReceipt,
    ModelUse,
    OpenedModel,
    agent_model,
    check_disputable,
    find_claimed,
    is_transformer,
    load_brought,
    open_model,
    recognize_format,
    skills_of,
)
from compute.answers.skills import TOKENS
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.ledger.agents.disputes import disputable_bytes
from p2p_aios.ledger.agents.records import AgentRecord
from p2p_aios.ledger.compute.queries import GetOffers, get_offers
from p2p_aios.sdk import Client
from p2p_aios.types.agents import AgentModel
from p2p_aios.types.answers import NO_CHAIN


def open_brought(name: str) -> OpenedModel:
    """Open a model that an agent can bring. Raises Invalid(`unknown_model`), and as its format."""
    if (format := recognize_format(name)) != AGENT_FORMAT:
        raise Invalid(
            "unknown_model",
            f"the chain has no models in the format {format}, so {name} cannot be registered, or "
            "have a price or a bond; `aios agent serve` serves it without them",
        )
    return open_model(name, ModelUse())


async def check_brought(client: Client, model: OpenedModel, bond: int) -> AgentModel:
    """Describe a model for its entry, if the chain takes it with this bond.

    Raises Invalid: `model_not_accepted`, `answer_undisputable`.
    """
    brought = agent_model(model)
    if bond:
        check_disputable(model, disputable_bytes(await client.params()))
        offers = await client.read(get_offers, GetOffers())
        if offers.brought_mib >= brought.spec.brought_mib and not offers.audits(brought.spec):
            raise Invalid(
                "model_not_accepted",
                f"too few validators list the engine {brought.spec.engine.title}, which this model "
                "needs; register it without a bond, or let their operators upgrade AIOS",
            )
        if not offers.audits(brought.spec):
            raise Invalid(
                "model_not_accepted",
                f"too few validators run an ONNX model of {brought.spec.brought_mib} MiB; register "
                "it without a bond, or let their operators raise compute.brought_mib",
            )
    return brought


async def publish_model(client: Client, name: str) -> None:
    """Upload an ONNX model for the validators. Then all who may read the chain can get it."""
    for blob in open_brought(name).blobs:
        await client.put_blob(blob)


async def find_brought(
    client: Client, entry: AgentRecord, copy: OpenedModel | None = None
) -> OpenedModel:
    """Take a copy if it is the agent's model, or else fetch that. A fetched one has no tokenizer.

    Raises Unavailable(`model_folder_missing`), and as `load_brought`.
    """
    brought = require(entry.spec.brought, "the agent has brought a model")
    if copy is not None and (model := find_claimed(copy, brought.id)):
        return model
    if not entry.spec.bond:
        why = f"agent {entry.number} has not published its model; give the file that it registered"
        raise Unavailable("model_folder_missing", why)
    blobs = [await client.get_blob(cid) for cid in brought.spec.blobs]
    return load_brought(brought, tuple(blobs))


def is_brought(receipt: AnswerReceipt) -> bool:
    """Tell whether it claims to be of a registered agent that has brought its model."""
    claim = receipt.claim
    is_registered = claim.agent is not None and receipt.signed.chain != NO_CHAIN
    return is_registered and claim.base is not None and not is_transformer(claim.base)


def list_uncovered(entry: AgentRecord, receipt: AnswerReceipt) -> list[str]:
    """Say where the bond of an agent does not stand behind its answer."""
    if entry.trial is not None:
        return ["the agent's bond does not count until the validators have loaded its model"]
    if entry.bond and receipt.has_hub_tokens:
        return ["the bond covers the answer to the signed tokens, not that they fit the text"]
    return []


def compare_tokens(receipt: AnswerReceipt, model: OpenedModel) -> tuple[str, ...] | None:
    """Find out whether the signed tokens are those of the texts. None without a tokenizer."""
    skill = skills_of(model).get(receipt.claim.skill)
    if (tokenize := getattr(skill, "tokenize", None)) is None:
        return None
    for input in (own.input for own in receipt.batch if own.has_hub_tokens):
        if tokenize({name: input[name] for name in input if name != TOKENS}) != input:
            return ("your tokenizer makes other tokens of the text; no bond covers that",)
    return ()
