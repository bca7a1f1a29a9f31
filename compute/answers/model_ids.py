"""How a receipt names a model that no chain knows, in any format: by the `base` of its claim.

A transformer is its own base. Any other model gets one without a name and without parameters, whose
id covers its format, too. So programs that lack the format still read the receipt. That id is
the SHA-256 of this canonical JSON:

    ["aios/model", format, version, settings in hex, [CIDs of its files], id of its base or null]
"""

from dataclasses import replace
from typing import Final

from compute.answers.formats import (
    ModelUse,
    OpenedModel,
    find_published,
    load_spec,
    open_in_format,
    recognize_format,
)
from compute.answers.skills import canonical
from compute.engines import TASKS, TRANSFORMER_FORMATS, VERSION_MAX, find_format
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, require
from p2p_aios.types.agents import AgentModel
from p2p_aios.types.answers import Skill
from p2p_aios.types.brought import count_brought_mib
from p2p_aios.types.engines import EngineId, EngineSpec
from p2p_aios.types.pretrained import NONE_ALLOWED, PretrainedBase
from p2p_aios.units import Hash

AGENT_FORMAT: Final = "onnx"
"""Only in this can an agent bring its model to a chain, because it has a meter and a sandbox."""
_ID_TAG: Final = "aios/model"


def claimed_base(model: OpenedModel) -> PretrainedBase:
    """Name a model for its receipts."""
    if model.format in TRANSFORMER_FORMATS:
        return require(model.base, "a transformer has a base")
    return PretrainedBase("", _hash_model(model, model.version), 0)


def agent_model(model: OpenedModel) -> AgentModel:
    """Describe a model for the entry of an agent."""
    task = next(name for name, entry in TASKS.items() if entry.skill is Skill.CLASSIFY)
    engine = EngineId(f"{task}/{model.format}", 1, model.version)
    mib = count_brought_mib(model.format, model.blobs)
    spec = EngineSpec(engine, model.settings, model.cids, brought_mib=mib)
    return AgentModel(claimed_base(model).id, spec)


def load_brought(brought: AgentModel, blobs: tuple[bytes, ...]) -> OpenedModel:
    """Open the model of a stranger's agent. It will run in the sandbox.

    Raises Invalid: `unknown_engine`, `agent_malformed`, and as `load_spec`.
    """
    engine = brought.spec.engine
    if engine.format != AGENT_FORMAT or engine.format_version > find_format(engine.format).version:
        raise Invalid("unknown_engine", "this program does not run the format of the agent's model")
    model = load_spec(brought.spec, blobs, NONE_ALLOWED)
    if agent_model(model) != brought:
        raise Invalid("agent_malformed", "the agent's model has another id or size than it states")
    return model


def is_transformer(base: PretrainedBase | None) -> bool:
    """Tell whether a claim's base is a pretrained transformer, which has an `arithmetic`."""
    return base is not None and bool(base.name or base.parameters)


def open_claimed(base: PretrainedBase, name: str, use: ModelUse) -> OpenedModel | None:
    """Open a user's copy of a model that is no transformer, in the version that has answered.

    None if it is another model. Raises Invalid: `unknown_model`, `receipt_too_new`, and as
    `open_in_format`.
    """
    if (format := recognize_format(name) or find_published(name, use)) is None:
        raise unknown_format(name)
    if format in TRANSFORMER_FORMATS:
        return None
    return open_with_id(format, name, use, base.id)


def open_with_id(format: str, name: str, use: ModelUse, id: Hash) -> OpenedModel | None:
    """Open a model as the release did that has given it this id. Raises as `open_claimed`."""
    if model := find_claimed(open_in_format(format, name, replace(use, is_lenient=True)), id):
        return model
    try:
        copy = open_in_format(format, name, use)
    except Invalid:  # Today's release would not have answered with it.
        return None
    return find_claimed(copy, id)


def find_claimed(copy: OpenedModel, id: Hash) -> OpenedModel | None:
    """Give an opened model the form and the version that have this id, if any do.

    Raises Invalid(`receipt_too_new`).
    """
    if claimed_base(copy).id == id:
        return copy
    for model in filter(None, (copy.find_former(), copy)):
        for version in range(1, VERSION_MAX + 1):
            if _hash_model(model, version) == id:
                if version > find_format(model.format).version:
                    why = f"version {version} of the format {model.format} has made this receipt"
                    raise Invalid("receipt_too_new", f"{why}; update it")
                return replace(model, version=version)
    return None


def unknown_format(name: str) -> Invalid:
    """Make the error for a file that no format recognizes."""
    return Invalid("unknown_model", f"{name} is no model in a format that is installed here")


def _hash_model(model: OpenedModel, version: int) -> Hash:
    """Stored receipts have this hash, so it must never change."""
    files, base = list(map(format_cid, model.cids)), model.base and model.base.id.hex()
    return sha256(canonical([_ID_TAG, model.format, version, model.settings.hex(), files, base]))
