"""Checks a receipt: its signature, its agent, the way back to the data, and the answer itself.

If it came in a whole answer, that must say the same.
"""

import os
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from compute.answers.api import (
    Engine,
    ModelUse,
    OpenedModel,
    ToolStep,
    find_breaks,
    has_results,
    is_transformer,
    list_odd_values,
    open_claimed,
    read_steps,
)
from compute.answers.envelopes import compare_envelope, fairness_remark
from compute.answers.receipts import AnswerReceipt
from compute.answers.skills import Json, canonical
from compute.exact.parameters import write_parameters
from compute.exact.transformer import GGUF_VERSIONS
from compute.export.api import TrainedModel, inherited_rule
from compute.export.chain_api import ProvenModel, check_proofs, fetch_proofs, name_of, read_proofs
from compute.export.descriptions import full_name
from compute.export.manifest import (
    FEATURES_FILE,
    ModelSource,
    RecordName,
    is_model_folder,
    plain_features,
    read_manifest,
)
from compute.export.record_proofs import PROOFS_BYTES_MAX, ModelProofs, find_anchor, list_unproven
from compute.features.api import decode_features, read_features
from compute.features.cells import CellUnfit
from compute.features.document import FeaturesDocument
from compute.sdk.agent_checks import compare_agent
from compute.sdk.answer_origins import HUB_TOKENS, AnswerOrigin, list_choices, read_origin
from compute.sdk.brought_agents import compare_tokens, is_brought
from compute.verify.api import ModelTrace, TracedDataset, read_datasets
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.agents.queries import AgentView, GetAgent, get_agent
from p2p_aios.ledger.fairness.report import FairnessReport
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.ledger.learning.records import TASKS
from p2p_aios.sdk import Client, Trusted
from p2p_aios.tables.names import quoted
from p2p_aios.types.answers import NO_CHAIN, Skill
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, is_exact
from p2p_aios.types.model_records import StatedResults
from p2p_aios.types.pretrained import EmbeddingRule, PretrainedBase, check_pretrained

SHOWN_CHARS_MAX: Final = 300
_OF_QUESTION: Final = ("input", "output", "seed", "rules", "embedding")
"""The fields of a claim in which the receipts of one answer may differ."""
_AGENT_UNCHECKED: Final = "without its chain, nothing shows that the signer is the registered agent"
_RULE_UNCHECKED: Final = "only --recompute compares the rule of the embedding with the model's own"


@dataclass(frozen=True, slots=True)
class AnswerVerification:
    differences: tuple[str, ...]
    """Empty if all is right."""
    notes: tuple[str, ...] = ()
    """What could not be checked."""
    trusts: str = ""
    """Where the first committee comes from: the `client`, or as in `FolderVerification`.
    A pretrained model has none, and the word is `signer`."""
    agent: AgentView | None = None
    record: RecordName | None = None
    trace: ModelTrace | None = None
    """None if the model was imported. Its rounds are counted, not calculated again."""
    fairness: FairnessReport | None = None
    is_recomputed: bool = False
    unchecked: tuple[str, ...] = ()
    """Fields of the answer around the receipt that nothing proves, such as `id`."""
    odd_values: tuple[Json, ...] | None = None
    """Of the signed input, whatever the answer says. None if the features were not to be had."""
    stated: StatedResults | None = None
    is_proven: bool = True
    """False if the receipt was only compared with the folder of a study, or an adapted one, and
    for a pretrained model."""
    on_trust: tuple[str, ...] = ()
    """The results of tools that the model has read, and that were not calculated again."""
    origins: tuple[AnswerOrigin, ...] = ()
    """All that has shaped the answer, for each of its receipts. Empty if one is forged."""
    chosen_by_hub: tuple[str, ...] = ()
    """By which parts of `origins` a hub can steer the answer, although every check holds."""
    unproven: tuple[str, ...] = ()
    """What the check needed and did not have, such as a checkpoint or another agent's model."""

    @property
    def is_verified(self) -> bool:
        return not (self.differences or self.unproven)


def find_changes(receipt: AnswerReceipt) -> tuple[str, ...]:
    """The differences that show without a chain or a model."""
    changes = [why for own in receipt.batch for why in own.find_forgeries() or find_breaks(own)]
    for other in receipt.others:
        claim = replace(
            other.claim, **{name: getattr(receipt.claim, name) for name in _OF_QUESTION}
        )
        if replace(other.signed, claim=claim, signature=receipt.signed.signature) != receipt.signed:
            changes.append("the receipts of the answer differ in their agent, model or height")
    return tuple(dict.fromkeys(changes)) or compare_envelope(receipt, {})[0]


def describe_trusted(number: int, step: ToolStep) -> str:
    """For `AnswerVerification.on_trust`."""
    why = "is signed, but was not calculated again" if step.answer else "has no receipt"
    return f"the result of {quoted(step.tool)} in step {number}, which {why}"


def source_of(receipt: AnswerReceipt) -> ModelSource:
    """Raises Invalid(`receipt_malformed`)."""
    source = receipt.claim.model or receipt.claim.task
    if source is None:
        why = "the receipt names neither a model nor a task"
        raise Invalid("receipt_malformed", f"{why}; give the folder of its study with --model")
    return source


async def verify_answer(client: Client, receipt: AnswerReceipt) -> AnswerVerification:
    """Check it against the chain. The client must be `checked`.

    Raises Invalid: `nothing_trusted`, `unknown_model`, `unknown_task`, `unknown_agent`.
    """
    if receipt.claim.base is not None and not is_brought(receipt):
        return verify_answer_offline(receipt)
    if (await client.chain())[0] != receipt.signed.chain:
        return AnswerVerification(("the receipt is of another chain than this node",))
    if changes := find_changes(receipt):
        return AnswerVerification(changes)
    if receipt.claim.base is not None:
        return await _check_agent(client, receipt, _check_pretrained(receipt, receipt.claim.base))
    source = source_of(receipt)
    if isinstance(source, int):
        record, header = await client.prove(get_model, GetModel(source))
        task = None
        if record.task is not None:
            task = await client.record(TASKS, record.task)
        proven = ProvenModel(task, (), record, None, header, ())
    else:
        proven = check_proofs(await fetch_proofs(client, source, from_genesis=False), source)
    data = None if proven.task is None else proven.task.spec.data
    datasets = await read_datasets(client, data.datasets) if data else ()
    features = None
    if receipt.claim.skill is Skill.DECIDE and proven.features:
        with suppress(Invalid, Unavailable):
            features = decode_features(await client.get_blob(proven.features, DOCUMENT_BYTES_MAX))
    verification = _check_remarks(_compare(receipt, proven, datasets, "client"), receipt, features)
    return await _check_agent(client, receipt, verification)


async def _check_agent(
    client: Client, receipt: AnswerReceipt, verification: AnswerVerification
) -> AnswerVerification:
    if receipt.claim.agent is None:
        return verification
    agent = await client.read(get_agent, GetAgent(receipt.claim.agent))
    differences, notes = await compare_agent(client, receipt, agent)
    return replace(
        verification,
        differences=(*verification.differences, *differences),
        notes=(*verification.notes, *notes),
        agent=agent,
        origins=_mark(verification, is_agent_proven=not differences),
    )


def verify_answer_offline(
    receipt: AnswerReceipt,
    folder: str | os.PathLike[str] | None = None,
    trusted: Trusted | None = None,
) -> AnswerVerification:
    """Check it with the proofs of a model folder, or else with those that it brings along.

    Raises Invalid: `model_folder_damaged`, `receipt_malformed`.
    """
    if changes := find_changes(receipt):
        return AnswerVerification(changes)
    if receipt.claim.base is not None:
        if folder is not None:
            return AnswerVerification(
                ("the receipt is not of a trained model, but of a pretrained one",)
            )
        verification = _check_pretrained(receipt, receipt.claim.base)
        return replace(verification, notes=(_AGENT_UNCHECKED,) if is_brought(receipt) else ())
    if (
        folder is not None
        and is_model_folder(str(folder))
        and not read_manifest(Path(folder)).source
    ):
        return _compare_folder(receipt, Path(folder))
    source = source_of(receipt)
    proofs = _own_proofs(receipt) if folder is None else read_proofs(Path(folder))
    try:
        proven = check_proofs(proofs, source)
        trusts = find_anchor(proven, trusted)
    except Invalid as fault:
        return AnswerVerification((f"the proofs are not of its model: {fault.message}",))
    if folder is None and trusts == "folder":
        why = "the proofs in the receipt begin with a committee that nothing proves"
        return AnswerVerification((f"{why}; ask a node, or give a checkpoint or the model",))
    if proven.header.chain_id != receipt.signed.chain:
        return AnswerVerification(("the receipt is of another chain than the proofs",))
    features = None
    if folder is not None:
        with suppress(Invalid):
            features = read_features(Path(folder, FEATURES_FILE))
    verification = _check_remarks(_compare(receipt, proven, (), trusts), receipt, features)
    verification = replace(verification, unproven=list_unproven(trusts))
    if receipt.claim.agent is None:
        return verification
    return replace(verification, notes=(*verification.notes, _AGENT_UNCHECKED))


def recompute_answer(
    verification: AnswerVerification, receipt: AnswerReceipt, model: TrainedModel | None = None
) -> AnswerVerification:
    """Calculate the answer again. model: by default the pretrained one that the receipt names.

    Raises Invalid: `answer_unrepeatable`, and as `Engine` and `recompute_pretrained`.
    """
    if model is None:
        return recompute_pretrained(verification, receipt)
    claim = receipt.claim
    cids = cid_of(write_parameters(model.parameters)), model.features.cid
    if not is_exact(model.family.spec):
        why = "the answers of a PyTorch module differ between machines"
        raise Invalid("answer_unrepeatable", why)
    if cids != (claim.weights, claim.features):
        why = "this model has other weights or features than the receipt names"
        raise Invalid("answer_unrepeatable", why)
    has_rule = any(own.claim.embedding for own in receipt.batch)
    rule = inherited_rule(model, claim.embedding) if has_rule else None
    verification = _repeat(verification, receipt, model, rule)
    return _check_remarks(verification, receipt, model.features)


def recompute_pretrained(
    verification: AnswerVerification,
    receipt: AnswerReceipt,
    folder: str | os.PathLike[str] | None = None,
    on_progress: Callable[[str, float], None] = lambda *_: None,
) -> AnswerVerification:
    """Calculate the answer of a model that no chain knows again, in any format.

    folder: or file. Without it, only a transformer can be found by what the receipt names.
    Raises Invalid(`answer_unrepeatable`), Unavailable(`model_folder_missing`), and as `find_base`,
    `embedding_rule`, `open_claimed` and `Engine`.
    """
    from compute.pretrained.api import check_use, embedding_rule, find_copy, open_base, remote_name

    if (base := receipt.claim.base) is None:
        raise Invalid("answer_unrepeatable", "the receipt names a trained model; give it")
    if not is_transformer(base):
        return _recompute_file(verification, receipt, base, folder, on_progress)
    check_pretrained(base, may_be_gguf=True)
    check = partial(check_use, stated=receipt.claim.embedding, is_lenient=True)
    if folder is not None:
        pretrained = open_base(os.path.abspath(folder), on_progress)
    elif not base.name:
        pretrained = find_copy(base, "the receipt's model", on_progress)
    else:
        pretrained = open_base(remote_name(base.name), on_progress, check=check)
    reading = pretrained.with_id(base.id) or pretrained
    if replace(reading.base, name=base.name) != base:
        why = f"{folder or base.name} has other files than the receipt names"
        why += f"; the expected id is {base.id.hex()}"
        return replace(verification, differences=(*verification.differences, why))
    check(pretrained)
    arithmetic, newest = receipt.claim.arithmetic, pretrained.arithmetic
    has_head = pretrained.skill in (Skill.CLASSIFY, Skill.RERANK)
    is_last = pretrained.architecture.is_decoder and receipt.claim.skill is Skill.EMBED
    if not (2 if has_head or is_last else pretrained.oldest_arithmetic) <= arithmetic <= newest:
        why = _describe_wrong_pass(arithmetic)
        return replace(verification, differences=(*verification.differences, why))
    rule = None
    if pretrained.skill is Skill.EMBED or is_last:
        rule = embedding_rule(pretrained, stated=receipt.claim.embedding)
    if base.name and folder:
        note = f"your copy is the receipt's model; nothing shows that this is {base.title}"
        verification = replace(verification, notes=(*verification.notes, note))
    return _repeat(verification, receipt, base, rule)


def _recompute_file(
    verification: AnswerVerification,
    receipt: AnswerReceipt,
    base: PretrainedBase,
    file: str | os.PathLike[str] | None,
    on_progress: Callable[[str, float], None],
) -> AnswerVerification:
    if file is None:
        why = "the receipt has only the hash of its model; give its file or its name with --model"
        raise Unavailable("model_folder_missing", why)
    skill = receipt.claim.skill if receipt.claim.skill in (Skill.EMBED, Skill.RERANK) else None
    model = open_claimed(base, os.fspath(file), ModelUse(skill, on_progress))
    if model is None:
        why = f"{file} is not the model that the receipt names"
        return replace(verification, differences=(*verification.differences, why))
    return recompute_opened(verification, receipt, model)


def recompute_opened(
    verification: AnswerVerification, receipt: AnswerReceipt, model: OpenedModel
) -> AnswerVerification:
    """Calculate the answer again, with the model that the receipt names. Raises as `Engine`."""
    if (differences := compare_tokens(receipt, model)) is not None:
        chosen = tuple(own for own in verification.chosen_by_hub if own != HUB_TOKENS)
        verification = replace(verification, chosen_by_hub=chosen)
        if differences:  # It does not count as recomputed, because a dispute could not find this.
            return replace(verification, differences=(*verification.differences, *differences))
    return _repeat(verification, receipt, model, model.embedding)


def _check_pretrained(receipt: AnswerReceipt, base: PretrainedBase) -> AnswerVerification:
    """No chain has a record of such a model. Only an agent that has brought it may name a chain."""
    claim, cid = receipt.claim, cid_of(base.id)
    check_pretrained(base, may_be_gguf=True)
    is_bare = (claim.agent, claim.height, receipt.signed.chain) == (None, 0, NO_CHAIN)
    named = claim.model, claim.task, claim.weights, claim.features
    if not (is_bare or is_brought(receipt)) or named != (None, None, cid, cid):
        return AnswerVerification(("the receipt names both a pretrained model and another one",))
    if claim.arithmetic != 1 and not is_transformer(base):
        return AnswerVerification(("the receipt names an exact pass, but no transformer",))
    if base.name and base.names_gguf != (claim.arithmetic in GGUF_VERSIONS):
        return AnswerVerification((_describe_wrong_pass(claim.arithmetic),))
    return _check_remarks(AnswerVerification((), trusts="signer", is_proven=False), receipt, None)


def _describe_wrong_pass(arithmetic: int) -> str:
    return f"the receipt names version {arithmetic} of the exact pass, which cannot run this model"


def _repeat(
    verification: AnswerVerification,
    receipt: AnswerReceipt,
    model: TrainedModel | OpenedModel | PretrainedBase,
    rule: EmbeddingRule | None,
) -> AnswerVerification:
    """rule: the model's own. A fine-tuned one may also embed without any, as old folders do."""
    differences, allowed = verification.differences, (rule,) if receipt.claim.base else (rule, None)
    if any(own.claim.embedding not in allowed for own in receipt.batch):
        differences += ("the pooling, length or normalising is not the model's own",)
    answers = _model_answers(receipt)
    versions = {own.claim.arithmetic for _, own in answers}
    engines = {arithmetic: Engine(model, arithmetic) for arithmetic in versions}
    for place, own in answers:
        step = engines[own.claim.arithmetic].answer(own.question)
        if step.fault is not None:
            differences += (f"{place}the model refuses this input: {step.fault[1]}",)
        elif step.digest != own.claim.output:
            given = canonical(step.output).decode()[:SHOWN_CHARS_MAX]
            differences += (f"{place}the model gives another answer: {given}",)
    notes = tuple(note for note in verification.notes if note != _RULE_UNCHECKED)
    origins = _mark(verification, is_recomputed=not differences)
    return replace(
        verification, differences=differences, notes=notes, is_recomputed=True, origins=origins
    )


def _mark(verification: AnswerVerification, **findings: Any) -> tuple[AnswerOrigin, ...]:
    return tuple(replace(origin, **findings) for origin in verification.origins)


def _with_origins(verification: AnswerVerification, receipt: AnswerReceipt) -> AnswerVerification:
    origins = tuple(map(read_origin, receipt.batch))
    if verification.record is not None:
        origins = tuple(replace(own, model=full_name(verification.record)) for own in origins)
    return replace(verification, origins=origins, chosen_by_hub=list_choices(receipt))


def _model_answers(receipt: AnswerReceipt) -> list[tuple[str, AnswerReceipt]]:
    """All that the receipt's own model has answered, each with its place for a message."""
    calls = [(f"step {n}: ", step.receipt) for n, step in enumerate(read_steps(receipt), 1)]
    return calls + [("", own) for own in receipt.batch]


def _list_trusted(receipt: AnswerReceipt) -> tuple[str, ...]:
    if not receipt.steps and any(has_results(own.input) for own in receipt.batch):
        return ("the calls and results of tools that came with the question",)
    return tuple(describe_trusted(*numbered) for numbered in enumerate(read_steps(receipt), 1))


def _check_remarks(
    verification: AnswerVerification, receipt: AnswerReceipt, features: FeaturesDocument | None
) -> AnswerVerification:
    """Derives fairness and odd values again, and compares those of the answer with them."""
    if verification.trusts and not verification.origins:
        verification = _with_origins(verification, receipt)
    remarks: Json = {}
    if verification.trusts:
        remarks["fairness"] = fairness_remark(verification.fairness)
    if receipt.claim.skill is not Skill.DECIDE or receipt.claim.base is not None:
        remarks["odd_values"] = ()
    elif features is not None and features.cid == receipt.claim.features:
        with suppress(CellUnfit):
            remarks["odd_values"] = tuple(list_odd_values(features, [receipt.input])[0])
    differences, unchecked = compare_envelope(receipt, remarks)
    if receipt.others and receipt.claim.skill is not Skill.RERANK:
        unchecked += (
            f"the order of the {'embeddings' if receipt.claim.skill is Skill.EMBED else 'answers'}",
        )
    return replace(
        verification,
        differences=tuple(dict.fromkeys((*verification.differences, *differences))),
        unchecked=unchecked,
        odd_values=remarks.get("odd_values"),
        on_trust=_list_trusted(receipt),
    )


def _compare_folder(receipt: AnswerReceipt, folder: Path) -> AnswerVerification:
    claim, own = receipt.claim, read_manifest(folder)
    named = receipt.signed.chain, claim.task, claim.weights, claim.features
    if named != (own.chain, None, own.best.cid, own.features):
        return AnswerVerification(("the receipt is not of the model in this folder",))
    note = "the receipt was only compared with the folder, which `aios verify model` checks"
    notes = (note, _RULE_UNCHECKED) if claim.embedding else (note,)
    verification = AnswerVerification((), notes, "folder", is_proven=False)
    return _check_remarks(verification, receipt, read_features(folder / FEATURES_FILE))


def _own_proofs(receipt: AnswerReceipt) -> ModelProofs:
    with suppress(ValueError, Invalid):
        return schema.decode(ModelProofs, b64decode(receipt.proofs or ""), PROOFS_BYTES_MAX)
    raise Invalid("receipt_malformed", "the proofs in the receipt are missing or damaged")


def _compare(
    receipt: AnswerReceipt, proven: ProvenModel, datasets: tuple[TracedDataset, ...], trusts: str
) -> AnswerVerification:
    claim, record, task = receipt.claim, proven.record, proven.task
    differences, notes, trace = [], [], None
    is_recorded = record is not None and claim.model is not None
    known = [record.best] if record and is_recorded else [own.cid for own in proven.settled]
    if claim.weights not in known or claim.task != (task and task.id):
        differences.append("the weights are not those of the model that the receipt names")
    if claim.features != (proven.features or plain_features(proven.spec).cid):
        if proven.features or claim.agent:
            differences.append("the features are not those of the model")
        else:
            notes.append("the features are not proven: the chain names none for this model")
    if record and is_recorded and claim.height < record.height:
        differences.append("the model did not exist at the height of the answer")
    if any(own.claim.embedding for own in receipt.batch):
        notes.append(_RULE_UNCHECKED)
    if task is not None:
        named = task.spec.data.datasets if task.spec.data else ()
        rounds = 0 if task.settled is None else task.settled + 1
        trace = ModelTrace(task.id, claim.weights, rounds, named, datasets, ())
    name = name_of(record) if record and is_recorded else None
    fairness = proven.report_of(claim.weights)
    return AnswerVerification(
        tuple(differences),
        tuple(notes),
        trusts,
        None,
        name,
        trace,
        fairness,
        stated=record.stated if record else None,
    )
