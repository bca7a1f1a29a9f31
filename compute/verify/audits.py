"""Calculates the finding of a fairness audit: for validators, and for `aios verify fairness`."""

from collections.abc import Sequence
from dataclasses import dataclass

from compute.exact.parameters import read_model
from compute.export.api import AllowedFamily, TrainedModel
from compute.fairness.audit_rows import read_audit_rows
from compute.fairness.tally import tally
from compute.features.api import (
    TableColumns,
    check_features_fit,
    decode_features,
    number_groups,
    read_labels,
)
from compute.models.recipe import decode_recipe, under_learning
from compute.verify.rounds import differing
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.fairness.queries import (
    FairnessVerdict,
    GetStandard,
    GetVerdict,
    get_standard,
    get_verdict,
)
from p2p_aios.ledger.fairness.records import counting_request
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.sdk import Client
from p2p_aios.sdk.adoption import read_chapters
from p2p_aios.types.fairness import GroupTally
from p2p_aios.types.gateway import Answered
from p2p_aios.types.model import model_documents
from p2p_aios.types.standards import CountGroups, FairnessFinding, GroupsCounted
from p2p_aios.units import Height


@dataclass(frozen=True, slots=True)
class AuditVerification:
    verdict: FairnessVerdict
    """As the chain has it."""
    differences: tuple[str, ...]
    """Empty if a new calculation gives the same finding."""


def tally_audit(asked: CountGroups, inputs: Sequence[bytes]) -> tuple[GroupTally, ...]:
    """inputs: `asked.blobs`. Raises Invalid if the model cannot be applied to the audit rows.

    Nothing that the owner of the model has written can leave a row out, or move it to another
    group: not its missing values, and not its own sensitive columns.
    """
    blobs, spec = dict(zip(asked.blobs, inputs, strict=True)), asked.standard
    features = decode_features(blobs[asked.features], asked.learning)
    check_features_fit(features, asked.model)
    documents = tuple(blobs[cid] for cid in model_documents(asked.model))
    parameters = read_model(blobs[asked.weights], asked.model)
    model = TrainedModel(features, AllowedFamily(asked.model, documents=documents), parameters)
    table, column = read_audit_rows(blobs[spec.rows], spec.row_count)
    decided = model.decide(table)
    ideal, is_given = read_labels(features.label, column, missing=())
    if not is_given.all():
        raise Invalid("audit_rows_malformed", "an audit row has no ideal decision")
    groups = number_groups(spec.terms, TableColumns(table), missing=())
    return tally(spec.terms, features.label, decided, ideal, groups)


def answer_audit(asked: CountGroups, inputs: Sequence[bytes]) -> Answered[GroupsCounted]:
    """The gateway's answer."""
    try:
        with under_learning(asked.learning):
            finding = FairnessFinding(tally_audit(asked, inputs))
    except Invalid as fault:
        finding = FairnessFinding((), fault.code)
    return Answered(GroupsCounted(finding))


async def verify_audit(client: Client, model: int, standard: int) -> AuditVerification:
    """Calculate the latest audit of a model under a standard again, with data from any node.

    Raises Invalid: `unknown_audit`, `audit_unsettled`; Unavailable(`blob_unavailable`); and as
    `decode_recipe` if this machine lacks the model's family.
    """
    verdict = await client.read(get_verdict, GetVerdict(model, standard))
    if verdict.finding is None:
        raise Invalid("audit_unsettled", "the validators have not agreed on this audit")
    record = await client.read(get_model, GetModel(model))
    published = await client.read(get_standard, GetStandard(standard))
    for learning in await _find_learning(client, verdict.ordered, verdict.finding):
        asked = counting_request(record, published, learning)
        blobs = [await client.get_blob(cid) for cid in asked.blobs]
        if (own := answer_audit(asked, blobs).answer.finding) == verdict.finding:
            break
    if own.unfit in ("recipe_too_new", "plugin_broken"):
        # What this machine cannot open neither confirms nor refutes a finding.
        for cid in model_documents(record.model):
            decode_recipe(blobs[asked.blobs.index(cid)])
    differences = differing(
        ("unfit", verdict.finding.unfit, own.unfit),
        ("tallies", verdict.finding.tallies, own.tallies),
    )
    return AuditVerification(verdict, differences)


async def _find_learning(client: Client, ordered: Height, finding: FairnessFinding) -> list[int]:
    """The versions of `learning` that may have counted an audit. The state names only the active
    edition, so for an earlier audit the finding tells whether newer documents were read."""
    active = (await read_chapters(client)).active
    dated = next(dated for dated in active if dated.edition.chapter == "learning")
    was_refused = finding.unfit in ("features_too_new", "recipe_too_new")
    if was_refused and epoch_of(ordered, await client.params()) < dated.epoch:
        return [2, *range(3, dated.edition.version)]
    return [dated.edition.version]
